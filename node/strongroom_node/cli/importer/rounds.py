"""One round of an import: visit every item, compare it, and copy it unless the round is a dry run.

An item's baseline holds its fingerprints on the source and the target when it was last copied or found equal.

While an item that may restrict access cannot be copied, later writes are withheld: a role, a secret or a wider policy
could otherwise give a client more on the target than on the source.
"""

import asyncio
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from enum import Enum
from typing import NamedTuple

from strongroom_client.response import Body
from strongroom_node.cli.importer.collection import Collection, NotImportable
from strongroom_node.cli.importer.decision import (
    CHANGE_STATUSES,
    PROBLEM_STATUSES,
    UNKNOWN_FINGERPRINT,
    Baseline,
    ItemFingerprints,
    Status,
    determine_status,
)
from strongroom_node.cli.importer.servers import CONCURRENCY, ItemFailed
from strongroom_node.cli.importer.state import ImportState, encode_canonical
from strongroom_node.cli.progress import ProgressLine


class Mode(Enum):
    """The purpose of a round, as the progress bar names it."""

    PLAN = "Planning"
    COPY = "Copying"
    COMPARE = "Comparing"  # like a plan, but values are compared too


class Outcome(NamedTuple):
    """The result of a round for one item. In `Mode.COPY` a change has been applied; otherwise it is pending."""

    kind: str
    status: Status
    reason: str = ""
    is_listed_by_source: bool = False
    """Whether the source lists the item, so that it counts towards the total."""
    location: str = ""


class _Withheld(ItemFailed):
    """An item is not written, because a restriction is missing on the target."""


class _ItemState(NamedTuple):
    """An item on both servers. `desired` and `actual` are the target's expected and current imported fields."""

    source: Body | None
    target: Body | None
    desired: Body | None
    actual: Body | None

    def describe_difference(self) -> str:
        """Name the fields that differ. A KV v1 secret counts as one field, so that its keys are not revealed."""
        if self.desired is None or self.actual is None:
            return f"deleted on the {'source' if self.desired is None else 'target'}"
        names = sorted(
            name for name in {*self.desired, *self.actual} if self.desired.get(name) != self.actual.get(name)
        )
        return f"differs in {', '.join(names) or 'notation'}"


def _check_name(name: str) -> None:
    if name and not {"", ".", ".."}.isdisjoint(name.removesuffix("/").split("/")):
        raise ItemFailed("the name has an empty, '.' or '..' segment; rename it on the source")
    if name.endswith("/"):
        raise ItemFailed("cannot list this folder on the source; check the policy of its token")


def _check_importable(collection: Collection, name: str, item_state: _ItemState, *, is_outdated: bool) -> None:
    """Raise if an item must not be written. `is_outdated` means that the target has an older imported copy."""
    try:
        if item_state.source is not None:
            collection.check_importable(name, item_state.source, item_state.target)
    except NotImportable as error:
        if collection.may_restrict(item_state.source):
            if is_outdated:
                raise ItemFailed(f"the target keeps an outdated copy, which may grant more access; {error}") from error
            if item_state.target is None:
                raise ItemFailed(str(error)) from error
        raise


def _describe_status(status: Status, item_state: _ItemState, *, has_baseline: bool) -> str:
    """Explain why an item that differs is not written."""
    if status is Status.TARGET_CHANGED and item_state.actual is None:
        return item_state.describe_difference()
    causes = {
        Status.TARGET_CHANGED: "changed on the target",
        Status.DIFFERENT: "the target returns different data than was written",
        Status.CONFLICT: "changed on both sides" if has_baseline else "already exists on the target",
    }
    return f"{causes[status]}: {item_state.describe_difference()}"


class Round:
    """A pass over all collections. `outcomes` has the items that differed, by path; `totals` counts items by kind."""

    def __init__(self, state: ImportState, mode: Mode, progress: ProgressLine) -> None:
        self.state = state
        self.mode = mode
        self.outcomes: dict[str, Outcome] = {}
        self.totals: Counter[str] = Counter()
        self.missing_restrictions: dict[str, Collection] = {}
        """The paths of the items that may restrict access and have a problem."""
        self._progress = progress
        self._deletion_candidates: list[tuple[Collection, list[str]]] = []
        self._unlisted_paths: set[str] = set()
        self._listed_but_absent_names: dict[Collection, set[str]] = {}
        self._failed: list[tuple[Collection, str]] = []

    async def visit(self, collections: Sequence[Collection]) -> None:
        """Visit the collections in order, and the items of each concurrently. Raises ImportFailed."""
        listings = []
        for collection in collections:
            self._progress.show_elapsed_time(f"Listing {collection.kind}")
            try:
                listings.append((collection, await collection.list_names()))
            except ItemFailed as error:
                path = collection.build_report_path("")
                self.outcomes[path] = Outcome(collection.kind, Status.FAILED, str(error))
                if collection.may_restrict(None):
                    self.missing_restrictions[path] = collection
        total = sum(len(names) for _, names in listings)
        visited_count = 0
        for collection, names in listings:
            if names:
                self.totals[collection.kind] += len(names)
            names_to_copy = names
            if self.mode is Mode.COPY and collection.is_checked_first:
                await self._visit_items(collection, names, visited_count, total, is_dry_run=True)
                names_to_copy = [name for name in names if self._is_pending(collection.build_report_path(name))]
            await self._visit_items(collection, names_to_copy, visited_count, total)
            visited_count += len(names)
            self._deletion_candidates.append(
                (collection, sorted(set(self.state.list_names(collection.key)).difference(names)))
            )

    async def finish(self) -> None:
        """Visit the items that the source no longer lists, dependents first, then retry the failed ones.

        Deletions come last, because deleting an entity also changes its groups, which would then look edited.
        """
        for collection, names in reversed(self._deletion_candidates):
            # An item that was listed but could not be read may have been deleted after the listing.
            if absent_names := self._listed_but_absent_names.get(collection):
                with suppress(ItemFailed):
                    names.extend(absent_names.difference(await collection.list_names()))
            self._unlisted_paths.update(map(collection.build_report_path, names))
            await self._visit_items(collection, names, 0, len(names))
        if self.mode is Mode.COPY:
            for collection, name in list(self._failed):
                await self._visit_item(collection, name)

    def _is_pending(self, path: str) -> bool:
        return path in self.outcomes and self.outcomes[path].status in CHANGE_STATUSES

    async def _visit_items(
        self, collection: Collection, names: list[str], visited_count: int, total: int, *, is_dry_run: bool = False
    ) -> None:
        remaining_names = enumerate(names, visited_count)

        async def run_worker() -> None:
            for number, name in remaining_names:
                self._progress.show_count(f"{self.mode.value} {collection.kind}", number, "items", total)
                await self._visit_item(collection, name, is_dry_run=is_dry_run)

        try:
            async with asyncio.TaskGroup() as group:
                for _ in range(min(CONCURRENCY, len(names))):
                    group.create_task(run_worker())
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None

    async def _visit_item(self, collection: Collection, name: str, *, is_dry_run: bool = False) -> None:
        source = None
        is_withheld = False
        try:
            if collection.prefix:
                _check_name(name)
            source = await collection.read(collection.context.source, name)
            status, reason = await self._reconcile(collection, name, source, is_dry_run=is_dry_run)
        except NotImportable as error:
            status = Status.OMITTED
            reason = str(error)
        except ItemFailed as error:
            status = Status.FAILED
            reason = str(error)
            is_withheld = isinstance(error, _Withheld)
            self._failed.append((collection, name))
        except (LookupError, TypeError, ValueError) as error:  # not reported, because it could quote a secret
            status = Status.FAILED
            reason = f"unexpected response format ({type(error).__name__})"
        path = collection.build_report_path(name)
        if status in PROBLEM_STATUSES and not is_withheld and collection.may_restrict(source):
            self.missing_restrictions[path] = collection
        else:
            self.missing_restrictions.pop(path, None)
        if status is Status.EQUAL:
            self.outcomes.pop(path, None)
        else:
            is_listed_by_source = path not in self._unlisted_paths
            self.outcomes[path] = Outcome(collection.kind, status, reason, is_listed_by_source, collection.location)

    async def _reconcile(
        self, collection: Collection, name: str, source: Body | None, *, is_dry_run: bool
    ) -> tuple[Status, str]:
        if (
            source is None
            and not collection.may_list_absent_items
            and collection.build_report_path(name) not in self._unlisted_paths
        ):
            self._listed_but_absent_names.setdefault(collection, set()).add(name)
            return Status.FAILED, "the source lists this name, but returns nothing for it"
        item_state = await self._read(collection, name, source)
        current = self._compute_fingerprints(item_state)
        recorded_baseline = self.state.get(collection.key, name)
        if recorded_baseline is None and item_state.source is None:
            return Status.EQUAL, ""  # whatever the target has did not come from the source
        is_default = (
            recorded_baseline is None
            and item_state.target is not None
            and collection.is_default(name, item_state.target)
        )
        baseline = recorded_baseline or Baseline(target=current.target if is_default else "")
        status = determine_status(baseline, current)
        if status is Status.EQUAL:
            self._record_baseline(collection, name, current)
            return await self._compare_values(collection, name, item_state.source)
        _check_importable(
            collection, name, item_state, is_outdated=recorded_baseline is not None and status is Status.UPDATE
        )
        if status is Status.DELETE and not collection.can_delete:
            return Status.TARGET_CHANGED, "deleted on the source; the import never deletes items of this kind"
        if status not in CHANGE_STATUSES:
            return status, _describe_status(status, item_state, has_baseline=recorded_baseline is not None)
        if source is not None:
            await collection.check_write(name, source)
        if self.mode is Mode.COPY and not is_dry_run:
            if source is not None or collection.may_restrict(item_state.target):  # other deletions only revoke access
                self._require_restrictions(collection, name)
            await self._copy(collection, name, item_state, baseline._replace(target=current.target))
        return status, ""

    def _require_restrictions(self, collection: Collection, name: str) -> None:
        """Raise _Withheld if a restriction is missing, unless this write may be what supplies it.

        That is its own retry, or a change in its collection, such as the deletion of an entity that has its name.
        """
        if collection.build_report_path(name) in self.missing_restrictions:
            return
        for path, owner in self.missing_restrictions.items():
            if owner is not collection or collection.is_checked_first:
                raise _Withheld(f"withheld until {path} is copied, without which the target may grant more access")

    async def _copy(self, collection: Collection, name: str, item_state: _ItemState, baseline: Baseline) -> None:
        """Write an item. Its expected state is recorded first, so that a resumed import recognizes its own write."""

        def record_intent(document: Body | None) -> None:
            nonlocal baseline
            if (fingerprint := self.state.fingerprint(document)) not in baseline.pending:
                baseline = baseline._replace(pending=(*baseline.pending, fingerprint))
            self.state.put(collection.key, name, baseline)

        baseline = baseline._replace(source=UNKNOWN_FINGERPRINT, pending=())  # so that a failed write is retried
        record_intent(item_state.desired)
        if item_state.source is None:
            await collection.delete(name)
        else:
            await collection.write(name, item_state.source, item_state.target, record_intent)
        result = self._compute_fingerprints(await self._read(collection, name, item_state.source))
        if result.desired == result.actual:
            self._record_baseline(collection, name, result)
        else:
            # A client may have written in between, so the target's state must not become the baseline.
            self.state.put(collection.key, name, Baseline(result.source, UNKNOWN_FINGERPRINT))

    async def _read(self, collection: Collection, name: str, source: Body | None) -> _ItemState:
        target = None if collection.is_target_missing else await collection.read(collection.context.target, name)
        if source is None:
            return _ItemState(None, target, None, target)
        return _ItemState(source, target, *await collection.build_comparable_states(name, source, target))

    def _compute_fingerprints(self, item_state: _ItemState) -> ItemFingerprints:
        return ItemFingerprints(*map(self.state.fingerprint, item_state))

    def _record_baseline(self, collection: Collection, name: str, current: ItemFingerprints) -> None:
        self.state.put(collection.key, name, Baseline(current.source, current.target) if current.source else None)

    async def _compare_values(self, collection: Collection, name: str, source: Body | None) -> tuple[Status, str]:
        if self.mode is Mode.COMPARE and source is not None:
            servers = (collection.context.source, collection.context.target)
            values = [encode_canonical(await collection.read_values(server, name, source)) for server in servers]
            if values[0] != values[1]:
                return Status.DIFFERENT, "the metadata matches, but the values differ"
        return Status.EQUAL, ""
