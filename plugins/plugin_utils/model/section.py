"""The base of the model's sections."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from .inputs import Settings

if TYPE_CHECKING:
    from .deployment import Deployment

T = TypeVar("T")


@dataclass(frozen=True)
class Section:
    """The derived values of one role on one host. Tasks and templates read them as `__<role>.<attribute>`."""

    role: str
    model: Deployment
    settings: Settings


S = TypeVar("S", bound=Section)
#: The results of `attributes`, which Jinja needs at each reference. mypy rejects functools.cache for the class of a frozen dataclass.
_attributes: dict[type[Section], Mapping[str, type[Section]]] = {}


class part(Generic[S]):
    """Declares a section of the deployment."""

    def __init__(self, kind: type[S]) -> None:
        self.kind = kind

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, model: Deployment, owner: type | None = None) -> S:
        return self.kind(self._name, model, Settings(model.inputs))


class component(Generic[S]):
    """Declares one subject of a large section. Jinja reads its attributes as the section's own."""

    def __init__(self, kind: type[S]) -> None:
        self.kind = kind

    def __get__(self, section: Section, owner: type | None = None) -> S:
        return self.kind(section.role, section.model, section.settings)


class derived(Generic[T]):
    """Declares an attribute of a section. It is computed on first use, so an invalid setting only affects the attributes that read it."""

    def __init__(self, compute: Callable[[Any], T]) -> None:
        self._compute = compute
        self.__doc__ = compute.__doc__

    def __get__(self, section: Section, owner: type | None = None) -> T:
        return section.settings.inputs.remember(f"{section.role}.{self._compute.__name__}", lambda: self._compute(section))


def attributes(kind: type[Section]) -> Mapping[str, type[Section]]:
    """Return the names that a section offers to Jinja, each with the class that has it: the section's own, or a component's.

    These are the derived values and the lowercase constants.

    Raises:
        TypeError: if two of the classes have the same name, under which their values would be cached.
    """
    if kind not in _attributes:
        _attributes[kind] = _find_attributes(kind)
    return _attributes[kind]


def _find_attributes(kind: type[Section]) -> Mapping[str, type[Section]]:
    members = {name: value for base in reversed(kind.__mro__) for name, value in vars(base).items()}
    found: dict[str, type[Section]] = {}
    for name, member in members.items():
        offered: Mapping[str, type[Section]] = {}
        if isinstance(member, component):
            offered = attributes(member.kind)
        elif name.islower() and not name.startswith("_") and isinstance(member, derived | str | int | tuple):
            offered = {name: kind}
        repeated = found.keys() & offered.keys()
        if repeated:
            raise TypeError(f"{kind.__name__} has these attributes twice: {', '.join(sorted(repeated))}")
        found.update(offered)
    return found


def value_of(section: Section, name: str) -> Any:
    """Return one of the `attributes` of a section. Raises KeyError for any other name."""
    owner = attributes(type(section))[name]
    if isinstance(section, owner):
        return getattr(section, name)
    return getattr(owner(section.role, section.model, section.settings), name)


def as_data(value: Any) -> Any:
    """Return a copy of a value that has only lists, dictionaries and scalars. A dataclass omits its fields that are None."""
    if dataclasses.is_dataclass(value):
        fields = ((field.metadata.get("key", field.name), getattr(value, field.name)) for field in dataclasses.fields(value))
        return {key: as_data(item) for key, item in fields if item is not None}
    if isinstance(value, Mapping):
        return {key: as_data(item) for key, item in value.items()}
    return [as_data(item) for item in value] if isinstance(value, list | tuple) else value
