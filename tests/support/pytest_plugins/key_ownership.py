"""A pytest plugin that checks in every in-process test that no other path leads to a route's own objects.

An operation claims that if its route declares `OWN_OBJECTS`, or equivalents only for other operations. Its handler may
write only the storage keys of its row in `OWNERS`, and no other route may write the row's exclusive keys.
"""

import re
from typing import NamedTuple

from support.harness.routes import is_checked_by_handler
from support.pytest_plugins import request_observer

from strongroom_storage.entry import NAMESPACE_PREFIX


class Owner(NamedTuple):
    """The routes that match a regular expression, and their key prefixes within a namespace."""

    routes: str
    exclusive: tuple[str, ...] = ()
    shared: tuple[str, ...] = ()
    reason: str = ""
    """Why writing the shared keys bypasses no rule for the other routes that write them."""


OWNERS = (
    Owner(
        r"identity/mfa/method/totp/(self-enroll|verify)|sys/mfa/webauthn/.+",
        shared=("mfa/login/", "mfa/secret/", "mfa/tries/", "mfa/invitation/"),
        reason="only the caller's own factors",
    ),
    Owner(
        r"sys/drill",
        shared=("core/drill", "core/mounts/", "core/trash/", "logical/"),
        reason="only the drill's own mount",
    ),
    Owner(r"sys/roll-lock", ("core/raft/roll-lock",)),
    Owner(r"sys/drill/recovery.*", ("core/raft/drill-markers", "core/drill-recovery")),
    Owner(r"sys/events/recording"),
    Owner(r"sys/events/webhooks.*", ("webhooks/config/",), ("webhooks/",), "the sender changes queues and states"),
    Owner(
        r"sys/external-keys/.+",
        ("external-keys/configs/", "external-keys/keys/"),
        ("external-keys/logins/",),
        "any use of a key may log in",
    ),
    Owner(r"sys/quotas/namespace.*", shared=("namespaces/",), reason="only the limits, which no other route sets"),
    Owner(
        r"sys/replication/dr/secondary/config",
        shared=("core/config/site",),
        reason="only settings that no other route sets",
    ),
    Owner(r"sys/storage/raft/verify", ("core/raft/verify/",)),
    Owner(r"sys/sync/config", ("sync/config",)),
    Owner(r"sys/takeover/.+", ("core/takeover/state", "core/takeover/report/")),
    Owner(r"sys/usage/counters", shared=("counters/", "core/usage-began"), reason="reports only flush the counters"),
    Owner(
        r"sys/wrapping/share/withdraw",
        shared=("cubbyhole/", "lease/", "shares/", "token/"),
        reason="only the caller's own wrapping token",
    ),
    Owner(
        r"identity/scim/v2/\.search|sys/(activation-flags/.+|import/check-policy/.+|policies/test|trash|storage/raft/snapshot-verify)"
    ),
)

BOOKKEEPING = (
    "changed/",
    "core/lineage/",
    "core/takeover/catch-up/",
    "events/",
    "lease/task/",
    "lease/when/",
    "namespaces/due/",
    "namespaces/ledger/",
)
"""The prefixes of what any write may add: change markers, a new era, the hold's ledger, events, scheduled tasks and a namespace's usage."""

WHOLE_STORE_ROUTES = re.compile(r"sys/(raw|namespaces/|replication/|storage/raft/snapshot|takeover/catch-up).*")
"""The routes that replace or delete records of every kind."""

_EXCLUSIVE = tuple(prefix for owner in OWNERS for prefix in owner.exclusive)
_NO_OWNER = Owner("")


def claims_own_objects(declaration, operation) -> bool:
    if declaration.reaches is None or is_checked_by_handler(declaration):
        return False
    return not any(equivalent.restricts(operation) for equivalent in declaration.equivalents)


def find_owner(route_name: str) -> Owner | None:
    return next((owner for owner in OWNERS if re.fullmatch(owner.routes, route_name)), None)


def describe_violation(observed: request_observer.ObservedRequest) -> str:
    """Describe the first key that a request's handler should not have written, or return ""."""
    declaration = observed.request.declaration
    if not observed.handler_keys or declaration is None:
        return ""
    name = observed.route.mount.path + declaration.pattern
    is_claimed = claims_own_objects(declaration, observed.request.operation)
    for full_key in observed.handler_keys:
        key = full_key.split("/", 2)[-1] if full_key.startswith(NAMESPACE_PREFIX) else full_key
        if is_claimed or key.startswith(_EXCLUSIVE):
            owner = find_owner(name) or _NO_OWNER
            if is_claimed and not key.startswith(owner.exclusive + owner.shared + BOOKKEEPING):
                return f"{name} claims its own objects, but wrote {key}: declare its equivalents, or extend OWNERS"
            if not (is_claimed or key.startswith(owner.exclusive) or WHOLE_STORE_ROUTES.fullmatch(name)):
                return f"{name} wrote {key}, which another route in OWNERS claims as its own object"
    return ""


def check_request(observed: request_observer.ObservedRequest) -> None:
    if message := describe_violation(observed):
        request_observer.report_violation(message)


def pytest_configure() -> None:
    request_observer.request_listeners.append(check_request)
