"""The treatment of every built-in route is pinned in `vectors/route_treatment.txt`.

A new route fails here until it has a row. Before you add the row, read the declarations of `Path` and decide which of
them the route needs. A changed row is a change of behaviour.
"""

import re
from pathlib import Path

from strongroom_node.auth import registry as auth_registry
from strongroom_node.core.wrapping import ResponseWrapper
from strongroom_node.engines import registry as engine_registry
from strongroom_node.http.upload import UPLOAD_PATHS
from strongroom_node.namespaces import acl, boundary, ledger
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sites import admission
from strongroom_node.workers.pipeline import PASSED_THROUGH

PINNED = Path(__file__).parents[2] / "vectors" / "route_treatment.txt"


def describe_secondary(url, operation):
    request = Request(operation, url)
    is_local = admission._is_site_path(request)
    rules = {
        "local": is_local,
        "operation_token": is_local and url.startswith(admission._OPERATION_PATHS),
        "stale_tokens": is_local and admission._is_failover_request(request),
        "no_redirect": url.startswith(admission._NEVER_REDIRECTED),
    }
    return "+".join(name for name, applies in rules.items() if applies)


def describe_namespace(url, path):
    if set(path.handlers) == {Operation.LIST}:  # a list has a trailing slash
        url += "/"
    if url in boundary._CALLER_PATHS:
        return "caller"
    if url.startswith(boundary._PREFLIGHT):
        return "mount_path"
    if url.startswith(boundary._NAMING_PREFIXES):
        return "lease_in_url"
    if url == "auth/token/lookup":
        return "token_or_caller"
    return {"token": "token", "lease_id": "lease", None: ""}[boundary._NAMING_FIELDS.get(url)]


def describe_treatment(mount_path, path):
    url = mount_path + re.sub(r"\{\w+[+*]?\}", "x", path.pattern)
    on_read, on_write = describe_secondary(url, Operation.READ), describe_secondary(url, Operation.UPDATE)
    return {
        "secondary": on_read,
        "secondary_write": on_write if on_write != on_read else "",
        "namespace_from": describe_namespace(url, path),
        "root_only": mount_path == "sys/" and not path.in_namespaces,
        "describes_caller": url in acl.SELF_PATHS,
        "takes_wrapping_token": url in ResponseWrapper.PATHS,
        "frees_storage": path.pattern.startswith(ledger._FREEING_PATTERNS)
        or path.pattern.endswith(ledger._FREEING_ENDING),
        "upload": "/v1/" + url in UPLOAD_PATHS,
        "streams": "/v1/" + url in PASSED_THROUGH,
    }


def format_row(mount_path, path):
    operations = ",".join(operation.value for operation in path.handlers if operation is not Operation.CREATE)
    treatment = describe_treatment(mount_path, path)
    cells = (name if value is True else f"{name}={value}" for name, value in treatment.items() if value)
    return " ".join((mount_path + path.pattern, operations, *cells))


async def list_declarations(node):
    """Mount every built-in type, and return each declaration with the path of its mount."""
    for name in engine_registry.BUILTIN.keys() - {"cubbyhole"}:
        await node.request("update", f"sys/mounts/{name}", type=name)
    for name in auth_registry.BUILTIN:
        await node.request("update", f"sys/auth/{name}", type=name)
    routes = node.core.components.router.iter_routes()
    return [(route.mount.path, path) for route in routes for path in route.table.paths]


async def test_every_built_in_route_has_its_pinned_treatment(node):
    rows = {format_row(mount_path, path) for mount_path, path in await list_declarations(node)}
    pinned = {line for line in PINNED.read_text().splitlines() if not line.startswith("#")}
    assert sorted(rows - pinned) == [], f"review these rows, then add them to {PINNED.name}"
    assert sorted(pinned - rows) == [], "these routes are gone, or their treatment has changed"
