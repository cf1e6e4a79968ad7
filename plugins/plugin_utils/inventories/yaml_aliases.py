"""Finds the variables of a YAML file that share a value through an alias."""

from __future__ import annotations

from collections import Counter

import yaml

from .yaml_values import Loader


def shared_names(text: str) -> set[str]:
    """Return the keys, at any depth, whose value is also used elsewhere, as a whole or in part. Raises YAMLError."""
    root = yaml.compose(text, Loader=Loader)
    if root is None:
        return set()
    nodes = _tree(root)
    uses = Counter(child for node in nodes for child in _children(node))
    shared = {part for node, count in uses.items() if count > 1 for part in _tree(node)}
    pairs = [pair for node in nodes if isinstance(node, yaml.MappingNode) for pair in node.value]
    return {str(key.value) for key, value in pairs if shared & _tree(value)}


def _children(node: yaml.Node) -> list[yaml.Node]:
    if isinstance(node, yaml.MappingNode):
        return [value for _, value in node.value]
    return node.value if isinstance(node, yaml.SequenceNode) else []


def _tree(root: yaml.Node) -> set[yaml.Node]:
    """Return a node and all nodes below it. An alias is the same object as its anchor's node, and can form a cycle."""
    found, waiting = set(), [root]
    while waiting:
        node = waiting.pop()
        if node not in found:
            found.add(node)
            waiting += _children(node)
    return found
