"""What a restore brings back, and the named exceptions to "what has ended stays so". No I/O."""

from dataclasses import replace

from support.suites.credentials.model import CONTAINERS, SESSIONS, Item, Model, Snapshot

DATA = frozenset({"secret", "policy", "group", "database role"})
"""The kinds that become the snapshot's. Of those under a later name, only secrets are removed."""


class Restore:
    """The promise of a restore that is not exact. Whatever `_restore_children` does not change stays as it is.

    `report` has the paths of each section of its report. `names` has the names of the mounts and namespaces afterwards, by their IDs.
    """

    def __init__(self, model: Model, snapshot: Snapshot, report: dict[str, list[str]], names: dict[str, str]) -> None:
        self.model, self.snapshot, self.report, self.names = model, snapshot, report, names

    def apply(self) -> None:
        self._restore_children(self.model.root)
        self.model.pass_days(0)  # what has expired does not return

    def _restore_children(self, parent: Item) -> None:
        children = [item for item in self.model.items if item.parent is parent]
        for item in children:  # a KV mount's trash becomes the snapshot's too
            if item.kind == "secret" and "trashed" in {item.state, self.snapshot.get(item, item).state}:
                self.model.rewind(item, self.snapshot)
        saved = [item for item in children if item in self.snapshot and self.snapshot[item].state == "live"]
        for item in sorted(saved, key=lambda item: item.kind not in CONTAINERS):  # an auth method can bring entities
            namesake = self.model.find(parent, item.kind, self.snapshot[item].name)
            if item.kind in CONTAINERS:
                self._restore_container(item)
            elif item.kind in DATA:
                self.model.cases[f"{item.kind} is back"] += item.state == "ended"
                self.model.end(namesake)
                self.model.undo(item)
            elif item.kind == "key":
                self._return_lost_key(item)
            elif item.kind in {"role", "CA"} and not namesake:
                self._return_with_credentials(item, f"deleted {item.kind} returns", [item])
            elif item.kind in {"user", "entity"} and not namesake:
                self._require_named("still_deleted", item, f"deleted {item.kind} stays deleted")
        for item in children:
            if item.kind == "certificate" and item in self.snapshot and self.snapshot[item].is_suspended:
                self.model.end(item)  # an older snapshot may have brought its erased mount back without the revocation
            if item not in saved and item.state == "live":
                if item.kind == "secret":
                    self.model.end(item)
                elif item.kind in CONTAINERS | DATA:
                    self._place(item, item.name, may_move=item.kind == "kv")
                    self._require_named("kept", item, "later object stays")

    def _restore_container(self, item: Item) -> None:
        keeps_path = item.state == "live" and item.kind != "kv"
        wanted_name = item.name if keeps_path else self.snapshot[item].name
        self._place(item, wanted_name, may_move=not keeps_path)
        if item.state == "ended" and item.kind != "kv":
            case = "erased namespace returns" if item.kind == "namespace" else "erased mount returns"
            self._return_with_credentials(item, case, [item])
        elif self._is_emptied_auth_method(item):
            users = [x for x in self.snapshot.values() if x.parent is item and x.kind == "user" and x.state == "live"]
            self._return_with_credentials(item, "emptied auth method returns", users)
        else:
            self.model.cases["returns from the trash"] += item.state == "trashed"
        self.model.undo(item)
        self._restore_children(item)

    def _place(self, item: Item, wanted_name: str, *, may_move: bool) -> None:
        """Take over the item's name. It may differ only if another item has the wanted one, and the report says so."""
        item.name = self.names.get(item.value, wanted_name)
        if item.name != wanted_name:
            siblings = [x for x in self.model.items if x.parent is item.parent and x.kind in CONTAINERS]
            is_taken = any(self.names.get(sibling.value) == wanted_name for sibling in siblings)
            self.model.require(may_move and is_taken, "moved without need", item)
            is_named = any(line.endswith(f"{wanted_name} -> {item.path}") for line in self.report.get("renamed", ()))
            self.model.require(is_named, "missing from renamed", item)
            self.model.cases["renamed"] += 1

    # --- the exceptions to "what has ended stays so"; each holds only if the report names the object

    def _is_emptied_auth_method(self, item: Item) -> bool:
        """Return whether a method is in the trash without its users and aliases, as after `terraform destroy`."""
        people = [x for x in self.model.items if x.parent is item and x.kind in {"user", "alias"}]
        had_people = any(x in self.snapshot and self.snapshot[x].state == "live" for x in people)
        return item.state == "trashed" and had_people and all(x.state == "ended" for x in people)

    def _return_with_credentials(self, item: Item, case: str, to_name: list[Item]) -> None:
        is_named = all(self._require_named("returned_with_credentials", each, case) for each in to_name)
        item.state = "live"
        for each in self.model.items if is_named else ():
            if each.is_below(item) and each.kind not in SESSIONS and self._is_outside_child_namespaces(each, item):
                self.model.rewind(each, self.snapshot)
                if each.kind == "alias" and each.state == "live" and each.needs.state == "ended":
                    each.needs.state = "live"
                    each.needs.is_suspended |= self.snapshot[each.needs].is_suspended
                    self.model.cases["entity returns with its auth method"] += 1

    def _is_outside_child_namespaces(self, each: Item, item: Item) -> bool:
        return each is item or (each.kind != "namespace" and self._is_outside_child_namespaces(each.parent, item))

    def _return_lost_key(self, key: Item) -> None:
        """Return a key if the mount lacks one of its versions: soft-deleted, or into the copy from an older snapshot."""
        saved = [x for x in self.snapshot.values() if x.parent is key and x.state == "live"]
        present = {x.value for x in self.model.items if x.is_below(key.parent) and x.exists}
        renames = dict(line.split(" -> ") for line in self.report.get("renamed", ()))
        path = renames.get(key.path, key.path)
        is_named = key.path in renames or path in {*self.report.get("returned_soft_deleted", ())} - {*renames.values()}
        if is_named or any(x.value not in present for x in saved):
            latest = [replace(x) for x in self.model.items if x.parent is key and x.state == "live"]
            if key.state == "trashed" and {x.value for x in saved} <= {x.value for x in latest}:
                saved = latest  # it leaves the trash, with its later versions
                self.model.end(key)
                self.model.cases["lost key returns with its versions from the trash"] += 1
            name = path.removeprefix(key.parent.path)
            if (target := self.model.find(key.parent, "key", name)) is None:
                target = Item("key", key.parent, name, label=f"{key.label}.{len(self.model.items)}", is_suspended=True)
                self.model.items.append(target)
            versions = {x.value for x in self.model.items if x.parent is target and x.exists}
            self.model.require(versions <= {x.value for x in saved}, "is replaced by another key", target)
            self.model.items += [replace(x, parent=target) for x in saved if x.value not in versions]
            section = "returned_soft_deleted" if target.is_suspended else "returned_with_credentials"
            self._require_named(section, target, "lost key returns")
            self.model.cases["lost version returns"] += any(x.value in present for x in saved)

    def _require_named(self, section: str, item: Item, case: str) -> bool:
        """Require the path of an item in a section of the report, or that of a mount or namespace above it."""
        paths = self.report.get(section, ())
        is_named = any(path == item.path or (path.endswith("/") and item.path.startswith(path)) for path in paths)
        self.model.require(is_named, f"missing from {section}", item)
        self.model.cases[case] += 1
        return is_named
