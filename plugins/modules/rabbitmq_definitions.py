#!/usr/bin/python
"""Ansible module `rabbitmq_definitions`: vhosts, users, limits, policies and queues of a RabbitMQ cluster, from one document."""

from __future__ import annotations

DOCUMENTATION = r"""
module: rabbitmq_definitions
short_description: Apply vhosts, users, limits, policies, exchanges, queues and bindings to a RabbitMQ cluster (internal)
description:
  - Imports only the objects that differ. A password is set only if it has changed.
  - Only managed objects are changed or removed. These are users tagged with I(mark), and vhosts with a policy named I(mark). Within those
    vhosts, they are the permissions of managed users, policies whose names begin with I(mark), task queues with their exchanges and
    bindings, and durable objects that an application's user declared.
  - An obsolete queue that contains messages is kept with its exchanges and bindings, and is reported in C(left). So is a queue that has
    consumers or may receive delayed messages, unless an application declared it.
  - An unmanaged user, vhost or queue with a required name is reported in C(clashes), and is treated as a conflict.
  - A change that RabbitMQ cannot apply, such as new queue arguments, is a conflict. The module then fails without changing anything. In
    check mode it only returns C(conflicts), even if the node is not running yet.
options:
  node: {description: The name of a node of the cluster on this host., type: str, required: true}
  definitions:
    description:
      - The definitions, in the format of rabbitmqctl export_definitions, with up to two additional keys.
      - C(temporary) is a regular expression for the names of objects that applications declare themselves.
      - C(earlier) contains permissions, exchanges and bindings that clients of earlier releases need. They are kept in vhosts that have one
        of these exchanges, and are reported in C(earlier).
    type: dict
    required: true
  custom:
    description:
      - Further C(vhosts), C(permissions) and C(policies), in the same format. Clients declare the other objects of these vhosts.
      - The global parameter I(mark) records which of them the module created. Only those are removed, and a vhost never.
    type: dict
    default: {}
  passwords: {description: A mapping of user names to passwords., type: dict, required: true}
  mark: {description: The tag and policy name that identify managed objects., type: str, default: celery-platform}
author: Celery Platform
"""

RETURN = r"""
changes:
  description: A line for each object that was added, changed or removed.
  returned: success
  type: list
  elements: str
conflicts:
  description: Existing objects that RabbitMQ cannot modify. Empty except in check mode.
  returned: success
  type: list
  elements: str
clashes:
  description: Unmanaged objects that have a required name. Empty except in check mode.
  returned: success
  type: list
  elements: str
invalid:
  description: RabbitMQ's objections to the C(permissions) and C(policies) of I(custom), by kind. Empty except in check mode.
  returned: success
  type: dict
left:
  description: Obsolete queues that were kept, each with its state.
  returned: success
  type: list
  elements: str
stranded:
  description: Queues with messages in managed vhosts that are no longer defined, as C(vhost/queue).
  returned: success
  type: list
  elements: str
earlier:
  description: The vhosts that keep the definitions for clients of earlier releases.
  returned: success
  type: list
  elements: str
"""

import base64
import hashlib
import hmac
import json
import os
import re
import secrets
import shutil
import tempfile
from collections.abc import Callable
from functools import partial
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.formats import layout
from ..module_utils.formats.layout import HELD_INDEX, LANE
from ..module_utils.host.text import escaped_list
from ..module_utils.rabbitmq import custom_definitions, programs
from ..module_utils.rabbitmq.cli import Rabbit, RabbitError, wait_for
from ..module_utils.rabbitmq.erlang import script

Item = dict[str, Any]
Key = tuple[str, ...]
Queues = Callable[[str, set[Key]], dict[Key, Item]]

#: What names one of a kind. All of a binding does: it has nothing else.
KEYS = {
    "vhosts": ("name",),
    "users": ("name",),
    "parameters": ("vhost", "component", "name"),
    "permissions": ("vhost", "user"),
    "policies": ("vhost", "name"),
    "exchanges": ("vhost", "name"),
    "queues": ("vhost", "name"),
    "bindings": ("vhost", "source", "routing_key", "destination_type", "destination", "arguments"),
}
#: What RabbitMQ takes as it is, or not at all (rabbitmq.com/docs/queues: property equivalence).
FIXED = ("exchanges", "queues")
#: How ours are removed.
REMOVED = {"users": "delete_user", "permissions": "clear_permissions", "policies": "clear_policy"}
#: The same in Erlang, for what rabbitmqctl cannot remove, or not safely: a queue only if it is still empty.
REMOVED_BY_CODE = {"bindings": programs.REMOVE_BINDINGS, "exchanges": programs.REMOVE_EXCHANGES, "queues": programs.REMOVE_QUEUES}
CREATOR = {"queues": programs.QUEUE_CREATORS, "exchanges": programs.EXCHANGE_CREATORS}
#: The exchange from which delayed tasks reach their queues.
DELAYED = "celery_delayed_delivery"
PERIODIC_SUCCESSES = (layout.PERIODIC_SUCCESSES, layout.OLD_PERIODIC_SUCCESSES)
#: How many items one command is for.
BATCH = 200
#: How many names one message lists.
LISTED = 100
#: Seconds that an import may take.
IMPORT_TIME = 60
HASHING = "rabbit_password_hashing_sha256"


def hashed(password: str, salt: bytes | None = None) -> str:
    """Return a password as RabbitMQ keeps it: base64(salt + SHA-256(salt + password)), with a salt of 4 bytes.

    From rabbitmq.com/docs/passwords, "Computing Password Hash".
    """
    salt = salt or secrets.token_bytes(4)
    return base64.b64encode(salt + hashlib.sha256(salt + password.encode()).digest()).decode()


def knows(user: Item, password: str) -> bool:
    """Tell whether an exported user has this password."""
    known = user.get("password_hash") or ""
    salt = base64.b64decode(known)[:4]
    return user.get("hashing_algorithm") == HASHING and hmac.compare_digest(known, hashed(password, salt or b"none"))


def by_key(document: dict[str, Any], kind: str) -> dict[Key, Item]:
    """Return a document's items of a kind by what names them."""
    return {tuple(item[name] if name != "arguments" else json.dumps(item[name]) for name in KEYS[kind]): item for item in document[kind]}


def with_earlier(definitions: dict[str, Any], found: dict[str, Any]) -> tuple[dict[str, Any], list[str]]:
    """Return a document with what clients of earlier releases need, and the vhosts that still have it."""
    earlier = definitions.get("earlier")
    if not earlier:
        return definitions, []
    vhosts = {key[0] for key in by_key(earlier, "exchanges").keys() & by_key(found, "exchanges").keys()}
    # Of two with the same key, the last one counts.
    kept = {kind: definitions[kind] + [item for item in items if item["vhost"] in vhosts] for kind, items in earlier.items()}
    return definitions | kept, sorted(vhosts)


def title(kind: str, key: Key) -> str:
    """Return how an operator calls an item: `queue orders/critical`."""
    name = "policy" if kind == "policies" else kind.removesuffix("s")
    return f"{name} {'/'.join(key[:2])} {' '.join(key[2:]).removesuffix('{}')}".strip()


def listed(names: list[str]) -> str:
    """Return names for a message: escaped, since clients choose them, and not too many."""
    return escaped_list(names, LISTED)


def task_routes(vhost: str, definitions: dict[str, Any], found: dict[str, Any]) -> set[Key]:
    """Return the bindings of a vhost that this or a released version of the role has defined for a queue of tasks.

    A queue that is no longer in the document counts only if it has a complete set of them.
    """
    present, wanted = by_key(found, "bindings").keys(), by_key(definitions, "queues")
    routes: set[Key] = set()
    for name in (key[1] for key in by_key(found, "queues") if key[0] == vhost):
        current = [(layout.TASK_EXCHANGE_PREFIX + name, name, "queue"), (DELAYED, "*." * 28 + name, "queue")]
        released = [(name, name, "queue"), (name, f"#.{name}", "queue"), (DELAYED, f"#.{name}", "exchange")]
        pause = [("control:pause", name.removeprefix(layout.PAUSE_PREFIX), "queue")]
        forms = [{(vhost, *route, name, "{}") for route in form} for form in (current, released, pause)]
        if (vhost, name) in wanted or any(form <= present for form in forms):
            routes |= set().union(*forms) & present
    return routes


def own_vhosts(found: dict[str, Any], mark: str) -> set[str]:
    """Return the vhosts that the role has defined: every version gives them policies named after the mark."""
    return {item["vhost"] for item in found["policies"] if item["name"] in (mark, f"{mark}-dead-letters")}


def clashes(definitions: dict[str, Any], found: dict[str, Any], mark: str, cluster: Cluster) -> list[str]:
    """Return the users, vhosts and queues of someone else whose names the document needs. A vhost that nobody else uses is free."""
    foreign = {item["name"] for item in found["users"] if mark not in item["tags"]}
    users = [f"user {item['name']}" for item in definitions["users"] if item["name"] in foreign]
    # An interrupted import may have defined the document's permissions, limits and exchanges before its first policy.
    used = {item["vhost"] for kind in ("queues", "policies") for item in found[kind]}
    used |= {vhost for vhost, _ in by_key(found, "exchanges").keys() - by_key(definitions, "exchanges").keys()}
    used |= {item["vhost"] for item in found["permissions"] if item["user"] in foreign}
    used |= {item["vhost"] for item in found["parameters"] if item["component"] != "vhost-limits"}
    vhosts = [f"vhost {item['name']}" for item in definitions["vhosts"] if item["name"] in used - own_vhosts(found, mark)]
    # The role imports a queue, which no user has declared then, and binds it.
    bound = {(key[0], key[4]) for key in by_key(found, "bindings").keys() & by_key(definitions, "bindings").keys() if key[3] == "queue"}
    own = own_vhosts(found, mark)
    # As released versions bound them.
    bound |= {(key[0], key[4]) for key in by_key(found, "bindings") if key[1] in (DELAYED, layout.DEAD_LETTERS)}
    unbound = {key for key in by_key(found, "queues").keys() & by_key(definitions, "queues").keys() - bound if key[0] in own}
    queues = [title("queues", key) for key in sorted(cluster.declared_by({item["name"] for item in found["users"]}, "queues", unbound))]
    return [f"{name}, which Celery Platform did not create" for name in users + vhosts + queues]


def strays(
    vhost: str, definitions: dict[str, Any], found: dict[str, Any], queues: Queues, declared: Callable[[str, set[Key]], set[Key]]
) -> tuple[list[tuple[str, Key]], list[str]]:
    """Return the site's durable exchanges, queues and bindings in a vhost that are not wanted, and the queues that stay.

    Args:
        vhost: Its name.
        definitions: What is wanted.
        found: What is there.
        queues: Returns what there is to know of some queues of a vhost (Cluster.queues); only called if one is not wanted.
        declared: Returns those of some queues or exchanges that an application has declared.
    """
    lasting = {kind: {key for key, item in by_key(found, kind).items() if key[0] == vhost and item["durable"]} for kind in FIXED}
    unwanted = {kind: lasting[kind] - by_key(definitions, kind).keys() for kind in FIXED}
    unwanted["queues"] -= {(vhost, name) for name in PERIODIC_SUCCESSES}
    # Workers declare these queues for the tasks that limits hold.
    lanes = {key: (vhost, lane[1]) for key in unwanted["queues"] if (lane := LANE.fullmatch(key[1]))}
    unwanted["queues"] -= {key for key, origin in lanes.items() if origin in by_key(definitions, "queues")}
    defined = task_routes(vhost, definitions, found)
    ends = {"queues": {(vhost, key[4]) for key in defined if key[3] == "queue"}, "exchanges": {key[:2] for key in defined}}
    unwanted = {kind: unwanted[kind] & ends[kind] | declared(kind, unwanted[kind] - ends[kind]) for kind in FIXED}
    obsolete = {(kind.removesuffix("s"), name) for kind in FIXED for _, name in unwanted[kind]}
    # What waits there may be for any queue.
    delays = {
        key for key, item in by_key(definitions, "queues").items() if key[0] == vhost and "x-dead-letter-exchange" in item["arguments"]
    }
    every = queues(vhost, unwanted["queues"] | delays) if unwanted["queues"] else {}
    delayed = any(not every[key]["empty"] for key in delays & every.keys())
    holding = {origin for key, origin in lanes.items() if key in every and not every[key]["empty"]}
    stay, left = set(), []
    for key in sorted(unwanted["queues"] & every.keys()):
        queue = every[key]
        temporary = re.match(definitions["temporary"], key[1])
        if not queue["empty"] or queue["state"] != "running" or (not temporary and (queue["consumers"] or delayed or key in holding)):
            unwanted["queues"].remove(key)
            holds = "no messages" if queue["empty"] else "messages"
            left.append(f"{title('queues', key)}: {holds}, {queue['consumers']} consumers, {queue['state']}")
            stay |= set() if temporary else {("queue", key[1])}
    bindings = {key for key in by_key(found, "bindings") if key[0] == vhost and (vhost, key[4]) in lasting[f"{key[3]}s"]}
    bindings -= by_key(definitions, "bindings").keys()
    bindings = {key for key in bindings if key in defined or {key[3:5], ("exchange", key[1])} & obsolete}
    # What leads to a queue of tasks that stays, stays: its exchange, and what is bound to that.
    leading = {(vhost, source) for _, source, _, kind, name, _ in bindings if (kind, name) in stay} & unwanted["exchanges"]
    unwanted["exchanges"] -= leading
    stay |= {("exchange", name) for _, name in leading}
    unwanted["bindings"] = {key for key in bindings if key[3:5] not in stay}
    return [(kind, key) for kind in REMOVED_BY_CODE for key in sorted(unwanted[kind])], left


def _stranded(found: dict[str, Any], vhosts: set[str], cluster: Cluster) -> list[str]:
    """Return the queues of these vhosts that hold tasks or dead letters, as `vhost/queue`."""
    auxiliary = (*PERIODIC_SUCCESSES, HELD_INDEX, *layout.DELAY_PROBES.values())
    queues = {key for key in by_key(found, "queues") if key[0] in vhosts}
    queues -= {key for key in queues if key[1].startswith(layout.PAUSE_PREFIX) or key[1] in auxiliary}
    return ["/".join(key) for key, queue in cluster.queues("", queues).items() if not queue["empty"]]


class Difference:
    """What a document has that a cluster lacks, and the other way round."""

    def __init__(self, found: dict[str, Any], definitions: dict[str, Any], passwords: dict[str, str], mark: str, cluster: Cluster) -> None:
        self.passwords = passwords
        custom = cluster.module.params["custom"]
        self._record = custom_definitions.Record(custom, found, mark, {item["name"] for item in definitions["vhosts"]})
        self.clashes = clashes(definitions, found, mark, cluster)
        self.clashes += [f"{title('policies', key)}, which Celery Platform did not create" for key in self._record.clashes]
        #: Queues that are none of ours and stay, and vhosts with what is for earlier clients.
        self.left: list[str] = []
        definitions, self.earlier = with_earlier(definitions, found)
        self.imported: dict[str, list[Item]] = {}
        self.removed: list[tuple[str, Key]] = []
        self.changes: list[str] = []
        self.conflicts: list[str] = []
        self.default_guest = any(item["name"] == "guest" and knows(item, "guest") for item in found["users"])
        wanted = {kind: definitions[kind] + custom.get(kind, []) for kind in KEYS}
        for kind in KEYS:
            self._compare(kind, by_key(wanted, kind), by_key(found, kind))
        # A node that is not running cannot validate anything.
        self.invalid = self._validate(custom, cluster.rabbit) if "rabbit_version" in found else {}
        own = own_vhosts(found, mark)
        vhosts = {item["name"] for item in definitions["vhosts"]} & own
        self._remove_access(wanted, found, mark, vhosts)
        if not self.changes and self._record.owned != self._record.stored:
            self.changes.append(f"change global parameter {mark}")
        self._remove_strays(definitions, found, mark, vhosts, cluster)
        #: Queues with messages in the vhosts of applications that were renamed or removed.
        self.stranded = _stranded(found, own - vhosts, cluster)

    def _remove_access(self, wanted: dict[str, Any], found: dict[str, Any], mark: str, vhosts: set[str]) -> None:
        """Plan the removal of obsolete users, permissions and policies. `vhosts` are those of the current applications."""
        own, obsolete = own_vhosts(found, mark), self._record.obsolete
        users = {item["name"] for item in found["users"] if mark in item["tags"]}
        # Deleting a user also deletes its permissions.
        users -= self._remove("users", wanted, found, lambda key: key[-1] in users)
        self._remove("permissions", wanted, found, lambda key: (key[0] in own or ("permissions", *key) in obsolete) and key[-1] in users)
        self._remove(
            "policies", wanted, found, lambda key: ("policies", *key) in obsolete or (key[0] in vhosts and key[-1].startswith(mark))
        )

    def _remove_strays(self, definitions: dict[str, Any], found: dict[str, Any], mark: str, vhosts: set[str], cluster: Cluster) -> None:
        """Plan the removal of obsolete queues, exchanges and bindings in the vhosts of the current applications."""
        # People log in as administrators.
        applications = {item["name"] for item in found["users"] if mark in item["tags"] and "administrator" not in item["tags"]}
        applications -= self._record.users()
        for vhost in sorted(vhosts):
            removed, left = strays(vhost, definitions, found, cluster.queues, partial(cluster.declared_by, applications))
            self.removed += removed
            self.changes += [f"remove {title(*one)}" for one in removed]
            self.left += left

    def _validate(self, custom: dict[str, list[Item]], rabbit: Rabbit) -> dict[str, list[str]]:
        """Return RabbitMQ's objections to the custom objects that would be imported, by kind."""
        new = [(kind, item) for kind in ("permissions", "policies") for item in self.imported.get(kind, ()) if item in custom.get(kind, ())]
        invalid: dict[str, list[str]] = {}
        for (kind, item), objection in zip(new, custom_definitions.objections(rabbit, [item for _, item in new]), strict=True):
            if objection:
                invalid.setdefault(kind, []).append(f"{title(kind, tuple(item[name] for name in KEYS[kind]))}: {objection}")
        return invalid

    def _apply(self, cluster: Cluster) -> None:
        """Make the changes. New objects are recorded first, so that an interrupted run does not leave them without an owner."""
        self._record.store(cluster.rabbit, self._record.stored | self._record.owned)
        cluster.follow(self)
        self._record.store(cluster.rabbit, self._record.owned)

    def _compare(self, kind: str, wanted: dict[Key, Item], found: dict[Key, Item]) -> None:
        for key, item in wanted.items():
            present = found.get(key)
            different = [name for name, value in item.items() if present is not None and present.get(name) != value]
            if kind == "users":
                password = self.passwords[item["name"]]
                item = item | {"password_hash": hashed(password), "hashing_algorithm": HASHING}
                if present is not None and knows(present, password):
                    item["password_hash"] = present["password_hash"]
                elif present is not None:
                    different.append("password")
            if present is None:
                self.changes.append(f"add {title(kind, key)}")
            elif not different or kind == "vhosts":
                # 3.10 cannot change a vhost either, but its default is for queues of others only.
                continue
            elif kind in FIXED:
                now, then = ({name: one.get(name) for name in different} for one in (present, item))
                self.conflicts.append(f"{title(kind, key)} has {json.dumps(now)}, not {json.dumps(then)}")
                continue
            else:
                self.changes.append(f"change {title(kind, key)}: {', '.join(different)}")
            self.imported.setdefault(kind, []).append(item)

    def _remove(self, kind: str, definitions: dict[str, Any], found: dict[str, Any], ours: Callable[[Key], bool]) -> set[str]:
        """Remove what is ours and no longer wanted; return the names of that."""
        unwanted = [key for key in sorted(by_key(found, kind).keys() - by_key(definitions, kind).keys()) if ours(key)]
        self.removed += [(kind, key) for key in unwanted]
        self.changes += [f"remove {title(kind, key)}" for key in unwanted]
        return {key[-1] for key in unwanted}


class Cluster:
    """The definitions of a cluster, beside the document that says how they should be."""

    def __init__(self, module: AnsibleModule) -> None:
        self.module = module
        self.rabbit = Rabbit(module, module.params["node"])

    def difference(self) -> Difference:
        """Return what differs; of a node that does not run yet, in check mode, all.

        Raises:
            RabbitError: if the node does not tell.
        """
        found: dict[str, Any] = {kind: [] for kind in KEYS}
        try:
            if not self.module.check_mode or self.module.get_bin_path("rabbitmqctl"):
                found = json.loads(self.rabbit("export_definitions", "-"))
        except RabbitError:
            if not self.module.check_mode:
                raise
        return Difference(found, **{name: self.module.params[name] for name in ("definitions", "passwords", "mark")}, cluster=self)

    def queues(self, vhost: str, keys: set[Key]) -> dict[Key, Item]:
        """Return `consumers`, `state` and `empty` of those of these queues that exist."""
        # Not by list_queues: each node would have to reach this command, which one that leaves the cluster no longer can.
        asked = sorted(keys)
        found = [one for text in self._each(programs.QUEUE_STATES, asked) for one in json.loads(text)]
        names = ("consumers", "state", "empty")
        return {key: dict(zip(names, one, strict=True)) for key, one in zip(asked, found, strict=True) if one}

    def declared_by(self, users: set[str], kind: str, keys: set[Key]) -> set[Key]:
        """Return those of some queues or exchanges that one of these users has declared."""
        asked = sorted(keys)
        found = [bytes(one[1:]).decode(errors="replace") for text in self._each(CREATOR[kind], asked) for one in json.loads(text)]
        return {key for key, user in zip(asked, found, strict=True) if user in users}

    def _each(self, program: str, keys: list[Key]) -> list[str]:
        """Run an Erlang program for these keys in batches, and return the printed result of each batch."""
        batches = (keys[first : first + BATCH] for first in range(0, len(keys), BATCH))
        return [self.rabbit("eval", script(program, User="ansible", Keys=batch)) for batch in batches]

    def follow(self, difference: Difference) -> None:
        """Change what differs.

        Raises:
            RabbitError: if the node refuses.
        """
        if difference.imported:
            # The command runs as this user. From its standard input, 4.0's reads for ever.
            with tempfile.TemporaryDirectory() as folder:
                path = os.path.join(folder, "definitions.json")
                with open(path, "w", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
                    json.dump(difference.imported, file)
                # The folder last: whoever owns it could put a link to another file in place of this one.
                for one in (path, folder):
                    shutil.chown(one, "rabbitmq")
                self.rabbit("import_definitions", path)
        for kind, key in difference.removed:
            if kind in REMOVED:
                where = ["--vhost", key[0]] if len(key) > 1 else []
                self.rabbit(REMOVED[kind], *where, key[-1])
        for kind, code in REMOVED_BY_CODE.items():
            self._each(code, [key for one, key in difference.removed if one == kind])

        # The command does not wait for the import, and does not tell what was refused.
        # An obsolete queue can become removable meanwhile. The next run removes it.
        def is_applied() -> bool:
            remaining = self.difference()
            return not remaining.imported and set(remaining.removed).isdisjoint(difference.removed)

        wait_for(is_applied, IMPORT_TIME, "RabbitMQ did not apply all definitions (check the node's log)")


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "node": {"type": "str", "required": True},
            "definitions": {"type": "dict", "required": True},
            "custom": {"type": "dict", "default": {}},
            "passwords": {"type": "dict", "required": True, "no_log": True},
            "mark": {"type": "str", "default": "celery-platform"},
        },
        supports_check_mode=True,
    )
    cluster = Cluster(module)
    try:
        difference = cluster.difference()
        if not module.check_mode:
            if difference.clashes:
                raise RabbitError(
                    "Nothing was changed, because these names are already in use in RabbitMQ: " + "; ".join(difference.clashes)
                )
            if difference.conflicts:
                raise RabbitError(
                    "Nothing was changed, because RabbitMQ cannot modify these existing objects: " + "; ".join(difference.conflicts)
                )
            if objections := [text for texts in difference.invalid.values() for text in texts]:
                raise RabbitError("Nothing was changed, because RabbitMQ rejects these definitions: " + "; ".join(objections))
            if difference.changes:
                difference._apply(cluster)
            if difference.removed:
                module.warn(f"Removed from RabbitMQ: {listed([title(*one) for one in difference.removed])}")
    except RabbitError as error:
        module.fail_json(msg=str(error))
    for queue in difference.left:
        module.warn(
            f"Kept a queue that is not in the inventory, because it may contain tasks (remove it with rabbitmqctl delete_queue): {queue}"
        )
    for vhost in difference._record.unlisted_vhosts:
        module.warn(
            f"Kept the vhost {vhost}, which has left the inventory. Add it to rabbitmq_vhosts, or delete it with all its messages: "
            f"rabbitmqctl delete_vhost {vhost}"
        )
    if difference.stranded:
        module.warn(f"Messages remain in the vhost of an application that is no longer in the inventory: {listed(difference.stranded)}")
    if difference.default_guest:
        module.warn("RabbitMQ has the user guest with its default password. If nothing uses it, run: rabbitmqctl delete_user guest")
    if difference.earlier:
        module.warn(
            "RabbitMQ still grants extra permissions for clients of earlier Celery Platform versions. After you upgrade all clients, run "
            f"the playbook with -e rabbitmq_earlier_clients=false. This applies to: {', '.join(difference.earlier)}"
        )
    told = {name: getattr(difference, name) for name in ("changes", "conflicts", "clashes", "invalid", "left", "stranded", "earlier")}
    module.exit_json(changed=bool(difference.changes), **told, diff={"prepared": "".join(f"{change}\n" for change in difference.changes)})


if __name__ == "__main__":
    main()
