"""The policy a request needs, for `-output-policy`."""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from strongroom_client.request import Request
from strongroom_node.cli.explain_hint import find_listing_operation

CAPABILITIES_BY_METHOD: Final = {
    "GET": ["read"],
    "LIST": ["list"],
    "PATCH": ["patch"],
    "DELETE": ["delete"],
    "PUT": ["create", "update"],
    "POST": ["create", "update"],
}
# Paths that require the sudo capability. `{}` matches one segment, `{*}` the rest of the path.
SUDO_PATHS: Final = (
    "auth/token/accessors",
    "auth/token/revoke-orphan",
    "auth/{}/oidc/roles",
    "pki/root",
    "pki/root/sign-self-issued",
    "sys/audit",
    "sys/audit/{*}",
    "sys/audit-find",
    "sys/auth/{*}",
    "sys/config/auditing/request-headers",
    "sys/config/auditing/request-headers/{}",
    "sys/config/cors",
    "sys/config/reload/{}",
    "sys/config/ui/headers",
    "sys/config/ui/headers/{}",
    "sys/drill",
    "sys/drill/recovery",
    "sys/drill/recovery/marker",
    "sys/events/recording",
    "sys/events/webhooks",
    "sys/events/webhooks/{*}",
    "sys/import",
    "sys/import/{*}",
    "sys/internal/inspect/router/{}",
    "sys/internal/counters/activity/export",
    "sys/leases",
    "sys/leases/lookup",
    "sys/leases/lookup/{*}",
    "sys/leases/owners",
    "sys/leases/owners/{}",
    "sys/leases/revoke-owner/{}",
    "sys/leases/revoke-force/{*}",
    "sys/leases/revoke-prefix/{*}",
    "sys/offboard/{}",
    "sys/offboard/{}/status",
    "sys/plugins/catalog/{}",
    "sys/plugins/catalog/{}/{}",
    "sys/plugins/reload/backend",
    "sys/policies/holders/{*}",
    "sys/policies/review",
    "sys/policies/try",
    "sys/raw",
    "sys/raw/{*}",
    "sys/remount",
    "sys/replication/dr/primary/{}",
    "sys/replication/dr/secondary/enable",
    "sys/revoke-force/{*}",
    "sys/revoke-prefix/{*}",
    "sys/roll-lock",
    "sys/rotate",
    "sys/rotate/keyring",
    "sys/seal",
    "sys/seal-change/init",
    "sys/seal-change/update",
    "sys/step-down",
    "sys/storage/finalize-upgrade",
    "sys/storage/raft/authority",
    "sys/storage/raft/snapshot-auto/config",
    "sys/storage/raft/snapshot-auto/config/{}",
    "sys/storage/raft/snapshot-auto/status/{}",
    "sys/storage/raft/verify",
    "sys/takeover/activate",
    "sys/takeover/activate/{*}",
    "sys/takeover/catch-up",
    "sys/takeover/catch-up/plan",
    "sys/takeover/try/{*}",
    "sys/trash/auth/{*}",
    "sys/trash/mounts/{*}",
    "sys/trash/namespaces/{*}",
    "sys/undo/snapshot",
    "sys/usage/callers",
    "sys/usage/counters",
    "sys/usage/denials",
    "sys/usage/growth",
    "sys/usage/paths",
    "sys/usage/requests",
    "sys/usage/stale",
    "sys/who",
)


def build_policy(request: Request) -> str:
    """Return an HCL policy stanza that allows the request."""
    listing = find_listing_operation(request.url) if request.method == "GET" else ""
    capabilities = [listing] if listing else list(CAPABILITIES_BY_METHOD.get(request.method, ["read"]))
    is_forced_deletion = request.path.startswith("sys/namespaces/") and request.url.endswith("?force=true")
    if is_sudo_path(request.path) or is_forced_deletion:
        capabilities.append("sudo")
    return _format_stanza(request.path, capabilities)


def format_policy(rules: Mapping[str, Sequence[str]]) -> str:
    """Return a policy with the given capabilities by path, for commands that send several requests."""
    return "\n".join(_format_stanza(path, capabilities) for path, capabilities in rules.items())


def _format_stanza(path: str, capabilities: Sequence[str]) -> str:
    quoted_capabilities = ", ".join(f'"{capability}"' for capability in capabilities)
    path = path.replace("\\", "\\\\").replace('"', '\\"')
    return f'path "{path}" {{\n  capabilities = [{quoted_capabilities}]\n}}'


def is_sudo_path(path: str) -> bool:
    """Return whether the path requires the sudo capability."""
    return any(re.fullmatch(_translate_template(template), path) for template in SUDO_PATHS)


def _translate_template(template: str) -> str:
    return re.escape(template).replace(r"\{\*\}", ".+").replace(r"\{\}", "[^/]+")
