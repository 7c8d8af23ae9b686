"""Built-in policies."""

from typing import Final

DEFAULT_TEXT: Final = """
# The permissions of every token, unless it was created without this policy.
# It can be changed; it cannot be deleted.

# Look up, renew and revoke the token itself.
path "auth/token/lookup-self" {
    capabilities = ["read"]
}
path "auth/token/renew-self" {
    capabilities = ["update"]
}
path "auth/token/revoke-self" {
    capabilities = ["update"]
}

# Query the token's own capabilities on a path.
path "sys/capabilities-self" {
    capabilities = ["update"]
}

# Read the entity this token belongs to.
path "identity/entity/id/{{identity.entity.id}}" {
    capabilities = ["read"]
}
path "identity/entity/name/{{identity.entity.name}}" {
    capabilities = ["read"]
}

# The token's merged ACL, for user interfaces.
path "sys/internal/ui/resultant-acl" {
    capabilities = ["read"]
}

# Look up or renew a lease by its ID.
path "sys/leases/lookup" {
    capabilities = ["update"]
}
path "sys/leases/renew" {
    capabilities = ["update"]
}

# The token's own cubbyhole.
path "cubbyhole/*" {
    capabilities = ["create", "read", "update", "delete", "list"]
}

# Wrap values, look up a wrapping token, and unwrap.
path "sys/wrapping/wrap" {
    capabilities = ["update"]
}
path "sys/wrapping/lookup" {
    capabilities = ["update"]
}
path "sys/wrapping/unwrap" {
    capabilities = ["update"]
}

# Hash data.
path "sys/tools/hash" {
    capabilities = ["update"]
}
path "sys/tools/hash/*" {
    capabilities = ["update"]
}

# The state of a control group request.
path "sys/control-group/request" {
    capabilities = ["update"]
}

# Sign in to applications through the identity provider.
path "identity/oidc/provider/+/authorize" {
    capabilities = ["read", "update"]
}
"""
"""The default policy, which grants the same as Vault's.

As in OpenBao, it omits `sys/renew`, which clients before 0.9 used; `sys/leases/renew` is equivalent.
"""

RESPONSE_WRAPPING_TEXT: Final = """
path "cubbyhole/response" {
    capabilities = ["create", "read"]
}
path "sys/wrapping/unwrap" {
    capabilities = ["update"]
}
"""
"""The policy of response-wrapping tokens."""

CONTROL_GROUP_TEXT: Final = """
path "cubbyhole/control-group" {
    capabilities = ["update", "create", "read"]
}
path "sys/wrapping/unwrap" {
    capabilities = ["update"]
}
"""
"""The policy of control group tokens."""

DENY_ALL_TEXT: Final = """
# A takeover could not carry this policy. Until it is rewritten, it overrides all other policies of a token.
path "*" {
    capabilities = ["deny"]
}
"""
"""The text that replaces a policy which a takeover (an offline migration from Vault) cannot convert.

Its deny rule wins even over more specific rules. The ACL recognizes a stored policy by this exact text, so do not
reword it.
"""

BUILTIN_POLICY_TEXTS: Final = {
    "default": DEFAULT_TEXT,
    "response-wrapping": RESPONSE_WRAPPING_TEXT,
    "control-group": CONTROL_GROUP_TEXT,
    "root": "",
}

IMMUTABLE_POLICIES: Final = frozenset({"root", "response-wrapping", "control-group"})
"""Policies that cannot be written or deleted."""

INTERNAL_POLICIES: Final = frozenset({"response-wrapping", "control-group"})
"""Policies that are hidden from listings and cannot be assigned to a token."""
