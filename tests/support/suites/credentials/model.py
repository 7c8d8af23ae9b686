"""How credentials end, as the manual describes it. `restore_promise.py` adds the restore. No I/O.

Everything is an `Item` in one tree: namespace, mount, then user, role, CA or key, then credential. An object that is
deleted and created again is a new item. A snapshot is a copy of all items.
"""

import math
from collections import Counter
from copy import copy
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

UNDO_WINDOW_DAYS = 1
ALIAS_RETENTION_SECONDS = 600
CONTAINERS = frozenset({"namespace", "userpass", "approle", "database", "pki", "transit", "kv"})
SESSIONS = frozenset({"token", "batch token", "lease"})
"""The kinds that never return."""


class Deviation(NamedTuple):
    """A broken promise: `rule` is a fixed text, and `kind` that of the item."""

    rule: str
    kind: str = ""
    detail: str = ""


@dataclass(eq=False)
class Item:
    kind: str
    parent: Item | None
    name: str = ""  # its API path, relative to the parent's
    value: str = field(default="", repr=False)  # what a client presents, or the ID of the object
    label: str = ""  # its name in a printed history
    state: Literal["live", "trashed", "ended"] = "live"
    is_suspended: bool = False  # a disabled entity, a soft-deleted key, or a certificate on its CRL
    needs: Item | None = None  # it works only while that item does
    ends_with: frozenset[Item] = frozenset()  # it ends for good if one of these ends or goes to the trash
    expiry_day: float = math.inf  # of its TTL, or of its time in the trash
    removal_time: float = math.inf  # of a deleted user's alias, by the cluster's clock

    @property
    def path(self) -> str:
        return (self.parent.path if self.parent else "") + self.name

    @property
    def exists(self) -> bool:
        return self.state == "live" and (self.parent is None or self.parent.exists)

    @property
    def works(self) -> bool:
        return self.state == "live" and not self.is_suspended and all(x.works for x in (self.parent, self.needs) if x)

    def is_below(self, other: Item) -> bool:
        return self.parent is not None and (self.parent is other or self.parent.is_below(other))


type Snapshot = dict[Item, Item]
"""The copy of each item."""


class Model:
    """The items, parents first, and the rules by which they end."""

    def __init__(self) -> None:
        self.root = Item("namespace", None, label="root")
        self.items = [self.root]
        self.day = 0
        self.deviations: list[Deviation] = []
        self.cases: Counter[str] = Counter()
        """How often each interesting case has occurred."""

    def require(self, condition: object, rule: str, item: Item) -> None:
        if not condition:
            self.deviations.append(Deviation(rule, item.kind, f"{item.label} at {item.path or '/'}"))

    def find(self, parent: Item | None, kind: str, name: str) -> Item | None:
        return next(
            (x for x in self.items if (x.parent, x.kind, x.name, x.state) == (parent, kind, name, "live")), None
        )

    def should_work(self, item: Item) -> bool:
        alias = item.kind == "password" and self.find(item.parent.parent, "alias", item.parent.name)
        return item.works and (not alias or alias.works)

    def end(self, *items: Item | None) -> None:
        for item in items:
            if item and item.state != "ended":
                item.state = "ended"
                self.end(*(x for x in self.items if x.parent is item or item in x.ends_with))

    def end_sessions(self, item: Item) -> None:
        self.end(*(x for x in self.items if x.kind in SESSIONS and (x.is_below(item) or item in x.ends_with)))

    def move_to_trash(self, item: Item) -> None:
        item.state, item.expiry_day = "trashed", self.day + UNDO_WINDOW_DAYS
        self.end_sessions(item)
        self.remove_aliases(*(alias for alias in self.list_retained_aliases() if alias.parent is item))

    def list_retained_aliases(self) -> list[Item]:
        return [item for item in self.items if item.state == "live" and item.removal_time < math.inf]

    def remove_aliases(self, *aliases: Item) -> None:
        """End the aliases of deleted users. That of a disabled entity stays."""
        for alias in aliases:
            alias.removal_time = math.inf
            self.end(None if alias.needs.is_suspended else alias)

    def undo(self, item: Item) -> None:
        item.state, item.expiry_day = "live", math.inf

    def pass_days(self, days: int) -> None:
        self.day += days
        self.end(*(item for item in self.items if item.expiry_day <= self.day))

    def save(self) -> Snapshot:
        return {item: copy(item) for item in self.items}

    def rewind(self, item: Item, snapshot: Snapshot) -> None:
        vars(item).update(vars(snapshot[item]) if item in snapshot else {"state": "ended", "is_suspended": False})
