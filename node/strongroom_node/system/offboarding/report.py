"""The report of an offboarding: the secrets to rotate, the credentials that outlive the person, and what to review.

Usage counters cover the person's namespace for 30 days. The audit log also covers its descendants and earlier times.
"""

import time
from contextlib import suppress
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final

import msgspec

from strongroom_node.core.offboarding.holdings import Person
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.sdk.path import Exposure
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.audit.find import ENTRIES_MAX, find_entries
from strongroom_node.system.offboarding.access import AUDIT_SEARCH_PARAMETERS, Access
from strongroom_node.system.offboarding.exposure import EXPOSING_OPERATIONS, classify_request
from strongroom_node.system.offboarding.known_values import SecretState, find_secret_state
from strongroom_node.system.offboarding.moved_secrets import MovedSecret, MoveSearch
from strongroom_node.system.offboarding.plan import Plan
from strongroom_node.system.usage.query import UsageQuery, format_time, iter_cooperatively
from strongroom_node.usage.rollup import RETENTION_SECONDS
from strongroom_node.usage.totals import PathKind

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

AUDIT_SEARCH_SECONDS: Final = 10.0
"""How long the report keeps searching the audit log. With the scans of the plan, it stays below clients' timeouts."""

MOVE_SEARCH_SECONDS: Final = 10.0
"""How long the report keeps searching for moved and copied secrets, in all namespaces together."""

ROWS_MAX: Final = 5000
"""Rows of each list. The most recent ones are kept."""

_WILDCARD: Final = "*"
"""Replaces the end of a path that the usage counters omit, as in the usage reports."""

_HARMLESS: Final = frozenset({Exposure.NOTHING, Exposure.LEASE, Exposure.TRANSIENT})

_OPEN_SHARE: Final = "open-share"
_LINK_STATUS: Final = "opened by a link holder; check"

_AUDIT_SEARCH_TIMEOUT: Final = "the search reached its time limit"
_MOVE_SEARCH_TIMEOUT: Final = "The search for moved and copied secrets reached its time limit."

_ALWAYS_UNSEEN: Final = (
    "Not covered: the person's other entities, tokens without the entity, copied values, unseal and recovery keys."
)


class Report:
    """Collects one person's requests, and derives the report from them. Paths start at the request's namespace."""

    def __init__(self, engine: SystemEngine, request: Request, home: Access, person: Person) -> None:
        self._engine = engine
        self._request = request
        self._home = home
        self._person = person
        self._last_times: dict[tuple[str, str], int] = {}
        """The Unix time of the last request, by path and operation. It has only paths that the caller may see."""
        self._link_times: dict[tuple[str, str], int] = {}
        """The same for the share links that were opened without an entity, as the UI opens all of them."""
        self._limitations: list[str] = []
        self._uncovered: list[dict[str, Any]] = []
        self._secrets: dict[str, dict[str, Any]] = {}
        self._credentials: dict[str, dict[str, Any]] = {}
        self._unclassified: list[dict[str, Any]] = []

    async def build(self, plan: Plan) -> dict[str, Any]:
        """Return the report's fields of the response."""
        await self._load_usage()
        await self._load_audit_log()
        deadline = time.monotonic() + MOVE_SEARCH_SECONDS
        await self._classify_requests(self._last_times, deadline)
        await self._classify_links(deadline)
        if not (plan.is_traced and plan.counts):
            self._limitations.append(
                "Listing the tokens that the person created needs sys/leases/owners and sys/audit-find."
            )
        if not self._home.authorizer.is_root:
            self._limitations.append("Paths and namespaces that your token may not see are omitted, and not counted.")
        token_paths = {row["path"] for row in plan.surviving_tokens}
        credentials = [row for path, row in self._credentials.items() if path not in token_paths]
        credentials = [*plan.surviving_tokens, *credentials]
        secrets = list(self._secrets.values())
        return {
            "next_steps": _list_next_steps(secrets, len(credentials), len(self._unclassified)),
            "secrets_to_rotate": self._select_latest(secrets, "secrets"),
            "surviving_credentials": self._select_latest(credentials, "credentials"),
            "requests_to_review": self._select_latest(self._unclassified, "requests to review"),
            "limitations": [*self._limitations, _ALWAYS_UNSEEN],
            "uncovered": self._uncovered,
        }

    def _select_latest(self, rows: list[dict[str, Any]], noun: str) -> list[dict[str, Any]]:
        if len(rows) > ROWS_MAX:
            self._limitations.append(f"Only the latest {ROWS_MAX} of {len(rows)} {noun} are listed.")
        latest_rows = sorted(rows, key=lambda row: row["last_time"], reverse=True)[:ROWS_MAX]
        return sorted(latest_rows, key=lambda row: row["path"])

    def _add_request(self, path: str, operation: str, last_time: int) -> None:
        if operation in EXPOSING_OPERATIONS:
            self._last_times[path, operation] = max(last_time, self._last_times.get((path, operation), 0))

    async def _load_usage(self) -> None:
        if not self._home.may_see_usage():
            self._limitations.append("The usage counters were not searched: your token may not use sys/who.")
            return
        query = UsageQuery(self._engine, self._home.authorizer)
        try:
            await query.start(RETENTION_SECONDS)
        except BadRequest as error:
            self._limitations.append(f"The usage counters were not searched: {error}.")
            return
        self._limitations += ["The usage counters cover 30 days, and no child namespace.", *query.warnings]
        counters = await query.load(lambda key: key.is_allowed and key.caller.entity_id in self._person.entity_ids)
        has_overflow = False
        async for key, total in iter_cooperatively(self._engine, counters.items()):
            if not query.is_visible(key):
                continue
            if key.kind is PathKind.EXACT:
                self._add_request(key.path, key.operation, total.last_time)
            elif key.kind is PathKind.PREFIX and key.path:
                self._add_request(key.path + _WILDCARD, key.operation, total.last_time)
            has_overflow |= key.kind is PathKind.OVERFLOW
        if has_overflow:
            self._limitations.append("The usage counters reached a limit, and lack the paths of some requests.")

    async def _load_audit_log(self) -> None:
        if not self._home.may_search_audit_log():
            self._skip_audit_log("that needs sys/audit-find, in the root namespace")
            return
        deadline = time.monotonic() + AUDIT_SEARCH_SECONDS
        nodes: dict[str, dict[str, Any]] = {}
        cursor = ""
        while True:
            fields = {**AUDIT_SEARCH_PARAMETERS, "limit": ENTRIES_MAX, "after": cursor}
            search = msgspec.structs.replace(self._request, fields=fields)
            try:
                page = (await find_entries(self._engine, search, (*self._person.entity_ids, _OPEN_SHARE))).data or {}
            except (BadRequest, PermissionDenied) as error:
                self._skip_audit_log(str(error))
                return
            for entry in page["entries"]:
                if entry["allowed"] and not (entry["error"] or entry["held"]):
                    self._add_audit_entry(entry)
            nodes |= {node["node_id"]: node for node in page["nodes"]}
            self._uncovered += [row for row in page["uncovered"] if row not in self._uncovered]
            cursor = page["next"]
            if not cursor or time.monotonic() >= deadline:
                break
        if cursor:
            self._limitations.append("The audit search reached its time limit; sys/audit-find can search further back.")
            reached = max(node["searched_from"] or "" for node in page["nodes"]) or None
            self._uncovered.append({"node_id": "", "from": None, "to": reached, "reason": _AUDIT_SEARCH_TIMEOUT})
        self._limitations += _describe_audit_coverage(nodes)

    def _add_audit_entry(self, entry: dict[str, Any]) -> None:
        path = entry["current_path"] or entry["path"]
        # A link has the values of the time at which it was created.
        known_time = int(datetime.fromisoformat(entry["shared_at"] or entry["time"]).timestamp())
        operation = Operation.READ.value if entry["operation"] in {"share", _OPEN_SHARE} else entry["operation"]
        if entry["entity_id"] in self._person.entity_ids:
            self._add_request(path, operation, known_time)
        elif entry["operation"] == _OPEN_SHARE and not entry["entity_id"]:
            self._link_times[path, operation] = max(known_time, self._link_times.get((path, operation), 0))

    def _skip_audit_log(self, reason: str) -> None:
        self._limitations.append(f"The audit log was not searched: {reason}.")
        self._uncovered.append({"node_id": "", "from": None, "to": None, "reason": f"it was not searched ({reason})"})

    async def _classify_links(self, deadline: float) -> None:
        """Add the secrets that an unknown holder of a link has seen, unless the person is known to have seen them."""
        own_secrets = self._secrets
        self._secrets = {}
        own_count = len(self._unclassified)
        await self._classify_requests(self._link_times, deadline)
        self._secrets = {path: row | {"status": _LINK_STATUS} for path, row in self._secrets.items()} | own_secrets
        for row in self._unclassified[own_count:]:
            row["operation"] = _OPEN_SHARE

    async def _classify_requests(self, last_times: dict[tuple[str, str], int], deadline: float) -> None:
        descendants = self._home.components.descendants
        requests_by_namespace: dict[str, list[tuple[str, str, str, int]]] = {}
        by_time = sorted(last_times.items(), key=lambda item: item[1])  # a later request replaces an earlier one
        async for (path, operation), last_time in iter_cooperatively(self._engine, by_time):
            namespace_id, relative_path = descendants.locate(path)
            requests_by_namespace.setdefault(namespace_id, []).append((path, relative_path, operation, last_time))
        for namespace_id, requests in requests_by_namespace.items():
            with suppress(NotFound), descendants.keep_open(namespace_id) as components:
                access = await Access.load(components, self._request)
                async for each in iter_cooperatively(self._engine, requests):
                    await self._classify_request(access, *each)
                await self._find_moved_secrets(access, requests, deadline)

    async def _find_moved_secrets(
        self, access: Access, requests: list[tuple[str, str, str, int]], deadline: float
    ) -> None:
        search = MoveSearch(access, deadline)
        async for _, relative_path, _, last_time in iter_cooperatively(self._engine, requests):
            search.add_request(relative_path, last_time)
        try:
            async for moved in search.iter_matches():
                await self._add_moved_secret(access, moved)
        except TimeoutError:
            if _MOVE_SEARCH_TIMEOUT not in self._limitations:
                self._limitations.append(_MOVE_SEARCH_TIMEOUT)

    async def _add_moved_secret(self, access: Access, moved: MovedSecret) -> None:
        prefix = access.components.namespace.path.removeprefix(self._home.components.namespace.path)
        path = prefix + moved.path
        if path in self._secrets:
            return
        run_blocking = self._engine.system.run_blocking
        state = await find_secret_state(access, moved.mount, moved.path, moved.known_until, run_blocking, is_moved=True)
        if state.status not in {"missing", "rotated"}:
            row = _describe_secret(path, moved.last_time, state) | {"source": prefix + moved.source}
            self._secrets[path] = row if moved.is_certain else row | {"status": "possibly moved; check"}

    async def _classify_request(
        self, access: Access, path: str, relative_path: str, operation: str, last_time: int
    ) -> None:
        route = access.authorizer.find_route(relative_path)
        row = {"path": path, "last_time": format_time(last_time)}
        exposure = None
        if route is not None:
            exposure = classify_request(route, Operation(operation), relative_path.removeprefix(route.mount.path))
        if route is None or exposure is None or exposure is Exposure.UNKNOWN:  # the mount may have moved, or be gone
            self._unclassified.append({**row, "operation": operation})
        elif exposure is Exposure.STATIC_SECRET:
            is_kv_secret = not path.endswith(_WILDCARD) and access.components.usage.resolve_secret(relative_path)
            state = SecretState("unknown")
            if is_kv_secret:
                run_blocking = self._engine.system.run_blocking
                state = await find_secret_state(access, route.mount, relative_path, last_time, run_blocking)
            if state.status == "missing":  # it was moved or deleted, which rotates nothing, or it never existed
                self._unclassified.append({**row, "operation": operation})
            elif state.status != "rotated":
                self._secrets[path] = _describe_secret(path, last_time, state)
        elif exposure not in _HARMLESS:
            self._credentials[path] = {"kind": exposure.value, **row, "lease_id": None, "expire_time": None}


def _describe_secret(path: str, last_time: int, state: SecretState) -> dict[str, Any]:
    return {
        "path": path,
        "last_time": format_time(last_time),
        "updated_time": format_time(state.written_at),
        "status": state.status,
        "keys": state.keys,
        "source": None,
    }


def _list_next_steps(secrets: list[dict[str, Any]], credential_count: int, request_count: int) -> list[str]:
    known_count = sum(row["status"] in {"unknown", "unchanged", "partly changed"} for row in secrets)
    link_count = sum(row["status"] == _LINK_STATUS for row in secrets)
    steps = (
        (known_count, "Rotate {} secret{} that they know."),
        (len(secrets) - known_count - link_count, "Check {} changed or moved secret{} for values that they know."),
        (link_count, "Check whether they received the links to {} shared secret{}; audit find names the senders."),
        (credential_count, "Revoke or replace {} credential{} that they created."),
        (
            request_count,
            "Review {} other request{} for access left behind, and for secrets that were moved or deleted.",
        ),
    )
    return [text.format(count, "" if count == 1 else "s") for count, text in steps if count]


def _describe_audit_coverage(nodes: dict[str, dict[str, Any]]) -> list[str]:
    """Return a line for each distinct error, and one for the period that all other nodes' files cover."""
    node_ids_by_error: dict[str, list[str]] = {}
    for node_id, node in sorted(nodes.items()):
        node_ids_by_error.setdefault(node["error"] or "", []).append(node_id)
    starts = [nodes[node_id]["searched_from"] or "" for node_id in node_ids_by_error.pop("", [])]
    lines = [f"The audit files were searched back to {max(starts) or 'their start'}."] if starts else []
    for error, node_ids in node_ids_by_error.items():
        lines.append(f"The audit log of {', '.join(node_ids) or 'this node'} was not searched: {error}.")
    return lines
