"""The settings below `sys/`."""

from support.suites.differential.areas import ENTERPRISE, KEPT, LENIENT
from support.suites.differential.case import Case, Step

_POLICY = '# Comment\npath "a/*" {\n\tcapabilities = ["read"]\n}\n\n'
_PASSWORD_POLICY = 'length = 20\nrule "charset" {\n  charset = "abc"\n}\n'
_TUNING = {
    "default_lease_ttl": "90m",
    "max_lease_ttl": "90m",
    "listing_visibility": "unauth",
    "user_lockout_config": {"lockout_threshold": "7", "lockout_duration": "90m"},
}
_MOUNT = {"config": {"default_lease_ttl": "90m", "audit_non_hmac_request_keys": ["B", "a"], "listing_visibility": None}}
_GENERATED = ("accessor", "running_plugin_version")
_AUTH = (Step("sys/auth/$name", {"type": "userpass"}),)

CASES = (
    Case("sys/auth/$name", {"type": "userpass"}, _MOUNT, volatile=_GENERATED),
    Case("sys/auth/$name/tune", values=_TUNING, setup=_AUTH),
    Case("sys/mounts/auth/$name/tune", values=_TUNING, setup=_AUTH),
    Case("sys/mounts/$name", {"type": "totp"}, _MOUNT, volatile=_GENERATED),
    Case("sys/mounts/$name/tune", values=_TUNING, setup=(Step("sys/mounts/$name", {"type": "totp"}),)),
    Case("sys/config/auditing/request-headers/$name"),
    Case(
        "sys/config/cors",
        {"allowed_origins": "http://a.test"},
        {"allowed_origins": ["http://B.test", " http://a.test/"]},
    ),
    Case("sys/config/ui/headers/$name", {"values": "a"}),
    Case("sys/policies/acl/$name", {"policy": "# empty"}, {"policy": _POLICY}),
    Case("sys/policy/$name", {"policy": "# empty"}, {"policy": _POLICY, "rules": _POLICY}),
    Case(
        "sys/policies/password/$name",
        {"policy": _PASSWORD_POLICY},
        {"policy": f"\n{_PASSWORD_POLICY}\n", "entropy_source": "platform"},
    ),
    Case("sys/quotas/config"),
    Case(
        "sys/quotas/rate-limit/$name",
        {"rate": 100_000, "path": "$name"},
        {"path": "$name/Keys/*", "group_by": "ip", "rate": "100000.5"},
        (Step("sys/mounts/$name", {"type": "totp"}),),
    ),
    Case("sys/rotate/config", values={"interval": "1500h", "max_operations": "2000000"}),
)

NOT_COMPARED = {
    "/sys/generate-root/*": "is a ceremony",
    "/sys/init": "is a ceremony",
    "/sys/rekey*": "is a ceremony",
    "/sys/internal/specs/openapi": "changes nothing",
    "/sys/wrapping/lookup": "changes nothing",
    "/sys/loggers*": "names each server's own loggers",
    "/sys/config/control-group": "needs Vault Enterprise",
    "/sys/namespaces/{}": "needs Vault Enterprise",
    "/sys/storage/raft/snapshot-auto/*": "needs Vault Enterprise",
    "/sys/plugins/catalog/*": "needs a plugin binary; tests/interop/plugins compares it",
    "/sys/plugins/pins/*": "needs a plugin binary; tests/interop/plugins compares it",
    "/sys/raw/{}": "holds each server's own records",
}

EXPECTED = {
    "sys/auth/*|sys/mounts/* plugin_version untidy|create-* plugin_version|status": "It is stored, and has no effect.",
    "sys/mounts/$name/tune allowed_managed_keys untidy *": ENTERPRISE,
    "sys/mounts/$name/tune token_type create-* status": LENIENT,
    "*/$name/tune token_type null|empty token_type": "An empty value leaves the setting unchanged, as for the TTLs.",
    "sys/quotas/rate-limit/* - orphan read-status": "A quota outlives its mount, which can be restored from the trash.",
    "sys/rotate/config enabled *empty enabled": "Vault ignores a write that changes only `enabled`.",
    "sys/config/cors * base|untidy allowed_headers": "Our standard headers include those of namespaces and indexes.",
    "sys/quotas/config - unset rate_limit_exempt_paths": "The default names the ceremonies by prefix.",
    "sys/quotas/config * base|omitted *": KEPT,
}
