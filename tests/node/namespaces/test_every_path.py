"""A tenant's administrator calls every declared path with the IDs of other namespaces, and reaches nothing there."""

import asyncio
import re
import socket
from collections import Counter

import pytest
from support.harness.catalog import PLACEHOLDER, mount_everything
from support.harness.namespaces import Accounts, create_namespaces, create_token
from support.harness.node import running_node

from strongroom_node.http.error_response import build_exception_response
from strongroom_node.http.response import encode_response
from strongroom_node.sdk.fields import StringList, Text
from strongroom_node.sdk.request import Operation
from strongroom_node.system.paths import PATHS

MARKER = "marked-as-foreign"
KINDS = {
    "lease": r"lease_id|url_lease_id|prefix",
    "mount_accessor": r"mount_accessor|auth_method_accessors|alias_mount_accessor",
    "accessor": r"(url|token_)?accessor",
    "token": r"token",
    "alias": r"alias_id|conflicting_alias_ids_to_keep",
    "group": r"\w*group_ids?",
    "entity": r"id|canonical_id|owner|\w*entity_ids?",
    "path": r"paths?|mounts?|from|to",
    "namespace": r"namespace(_id|_path)?",
}
"""The names of fields and captures, by the kind of ID that they take."""

COUNTERS = re.compile(r"(ns/\w+/)?counters/")
"""A usage report makes the node store the counters of all namespaces."""

ROOT_ONLY = (
    r"(audit|config(?!/control-group)|loggers|pprof|raw|storage/raft|re(key|key-recovery-key)|rotate|generate-root|seal).*"
    r"|events/(recording|webhooks.*)|plugins/(pins|reload).*"
    r"|quotas/(config|rate-limit.*)|decode-token|drill.*|ha-status|host-info|in-flight-req|key-status|metrics|monitor"
    r"|problems.*|roll-lock"
    r"|replication/.*|step-down|storage/finalize-upgrade|sync/config|takeover.*|undo/snapshot|version-history"
)
"""The paths of `sys/` that concern a node, the cluster, its keys or its audit log."""


def test_only_cluster_level_paths_are_limited_to_the_root_namespace():
    root_only = {path.pattern for path in PATHS if not path.in_namespaces}
    assert root_only == {path.pattern for path in PATHS if re.fullmatch(ROOT_ONLY, path.pattern)}


async def fill_namespace(node, prefix: str, note: str) -> dict[str, str]:
    """Create one object of each kind, with `note` in all that can hold text, and return their IDs."""

    async def write(path, token="root", /, **fields):
        return await node.request("update", prefix + path, token, **fields)

    await write("sys/mounts/shared", type="kv-v2", description=note)
    await write("sys/mounts/accounts", type="accounts")
    await write("sys/auth/people", type="userpass", description=note)
    await write("shared/data/x", data={"value": note})
    token = await create_token(node, prefix, meta={"note": note})
    entity = (await write("identity/entity", name=note)).data["id"]
    mount_accessor = (await node.request("read", f"{prefix}sys/auth")).data["people/"]["accessor"]
    alias = await write("identity/entity-alias", name=note, canonical_id=entity, mount_accessor=mount_accessor)
    return {
        "lease": (await node.request("read", f"{prefix}accounts/creds", token)).secret.lease_id,
        "mount_accessor": mount_accessor,
        "accessor": (await node.request("read", f"{prefix}auth/token/lookup-self", token)).data["accessor"],
        "token": token,
        "alias": alias.data["id"],
        "group": (await write("identity/group", name=note, member_entity_ids=[entity])).data["id"],
        "entity": entity,
        "path": f"../{prefix}shared/data/x" if note == MARKER else "shared/data/x",
        "namespace": prefix or "root",
    }


def find_kind(name: str, pattern: str) -> str | None:
    if name == "id":
        return "alias" if "alias" in pattern else "group" if "group" in pattern else "entity"
    return next((kind for kind, names in KINDS.items() if re.fullmatch(names, name)), None)


def build_requests(path, own: dict[str, str], others: list[dict[str, str]]):
    """Yield a URL and a body with all IDs from another namespace, and then with each of them alone."""
    texts = [name for name, field in path.fields.items() if isinstance(field, Text | StringList)]
    slots = {name: kind for name in (*path.captures, *texts) if (kind := find_kind(name, path.pattern))}
    choices = [slots, *([name] for name in slots if len(slots) > 1)]
    for other in others if slots else others[:1]:
        for foreign in choices:
            values = {name: (other if name in foreign else own)[kind] for name, kind in slots.items()}
            url = re.sub(
                r"\{(\w+)[+*]?\}", lambda match, values=values: values.pop(match[1], PLACEHOLDER), path.pattern
            )
            yield url, values | ({"name": PLACEHOLDER} if slots and "name" in texts else {})


def dump_outside(node, namespace_id: str) -> dict[bytes, bytes]:
    """Return the records that do not belong to a namespace or its descendants."""
    barrier, store = node.core.store.barrier, node.core.namespaces.store
    children = store.get_child_names_view(namespace_id)
    inside = [namespace_id, *(children.get(name).decode() for name in children.list_page())]
    shared = ("namespaces/changed/", "namespaces/name/root/a", "core/wrapping-key", "core/usage-began")
    keys = [
        key.encode()
        for key in barrier.root_view.walk("")
        if not key.startswith(shared) and not COUNTERS.match(key) and not any(each in key for each in inside)
    ]
    return {key: barrier.backend.get(key) for key in keys}


@pytest.fixture
async def offline(monkeypatch):
    """Fail every connection and name lookup, so that no engine can reach a default endpoint."""

    def reject(*_arguments, **_options):
        raise ConnectionRefusedError

    assert isinstance(asyncio.get_running_loop(), asyncio.BaseEventLoop)  # another loop would not use these functions
    for owner, name in ((socket.socket, "connect"), (socket.socket, "sendto"), (socket, "getaddrinfo")):
        monkeypatch.setattr(owner, name, reject)


@pytest.mark.integration
@pytest.mark.usefixtures("offline")
async def test_no_route_reads_or_changes_data_of_another_namespace():
    async with running_node() as node:
        accounts = Accounts().install(node)
        own_id, _ = await create_namespaces(node, "a", "b")
        others = [await fill_namespace(node, prefix, MARKER) for prefix in ("", "b/")]
        own = await fill_namespace(node, "a/", "own")
        await mount_everything(node, "a/")
        components, token = node.core.namespaces.open(own_id).components, await create_token(node, "a/")
        routes = [components.router.get_route(mount) for _, mount in sorted(components.mounts.all().items())]
        before, statuses = dump_outside(node, own_id), Counter()
        assert MARKER in (await send(node, "read", "b/shared/data/x", "root", {}))[1]
        # Deletions come last, so that the objects of the tenant exist for the other operations.
        for operation in sorted(Operation, key=lambda each: (each is Operation.DELETE, each is not Operation.UPDATE)):
            for route in routes:
                for path in (path for path in route.table.paths if operation in path.handlers):
                    for url, body in build_requests(path, own, others):
                        where = operation.value, f"a/{route.mount.path}{url}"
                        status, text = await send(node, *where, token, body)
                        statuses[status] += 1
                        assert status != 500 or "BadRequestAs500" in text, (where, text)
                        assert MARKER not in text, where
                        if components.descendants.get_own_record().lock:
                            await node.request("update", "sys/namespaces/api-lock/unlock/a")
                        if components.tokens.lookup(token) is None:
                            token = await create_token(node, "a/")
                changed = {key for key, _ in dump_outside(node, own_id).items() ^ before.items()}
                assert not changed, (operation, route.mount.path, changed)
        assert accounts.existing >= {other["lease"] for other in others}
    assert statuses[200] > 200, statuses  # the requests get past authorization and validation
    assert statuses[403] < statuses[200], statuses


async def send(node, operation: str, path: str, token: str, body: dict[str, str]) -> tuple[int, str]:
    """Return the status of a request, and all text of its response."""
    try:
        response = await node.request(operation, path, token, body)
    except Exception as error:
        encoded = build_exception_response(error)
        return encoded.status, f"{encoded.body!r} {error!r}"
    encoded = encode_response("r", response)
    return encoded.status, repr(encoded.body)
