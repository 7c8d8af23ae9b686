"""Differences in names, and in how any request is parsed."""

from typing import Final

from strongroom_node.differences.row import NO_EFFECT, NOT_COMPARED, SAME, Action, Difference, Effect

NAME_IN_USE: Final = Difference(
    request="Use a `userpass` user with `@` in its name; or a token role, SSH role, TOTP key, OIDC role or OIDC "
    "provider with a name such as `a:b`",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.OMIT,
        "no route of {product} accepts its name: recreate it with letters, digits and _, with . and - only inside",
    ),
)
NAME_IN_ADMINISTRATION: Final = Difference(
    request="Read or change a quota, a login enforcement, or an OIDC key, scope, client or assignment with a name "
    "such as `a:b`",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.REPORT,
        "it still applies, but cannot be read, changed or deleted, because no route of {product} accepts its name",
    ),
)
UNPRINTABLE_NAME: Final = Difference(
    request="Read a secret with an unprintable character, such as a no-break space, in its name",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.CONSENT,
        "{product} rejects requests for it, because its name has an unprintable character: move it first",
        "name",
    ),
)
UNPRINTABLE_ADMINISTRATION: Final = Difference(
    request="Read or change a policy, entity, group or `ldap` mapping by such a name",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.REPORT, "it still applies, but {product} rejects paths with its name, which has an unprintable character"
    ),
)
MISSPELLED_RESTRICTION: Final = Difference(
    request="A request that misspells a restriction by one or two letters, such as `bound_claim` or `num_use`,"
    " or that has a TTL beside the `config` of a new mount, or in that of a tune request",
    strongroom="Rejected, with [the intended name](reference/api-errors.md#unknown-fields)",
    vault="Accepted, without the restriction",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
INVALID_WRITE: Final = Difference(
    request="An invalid write to a configuration or role",
    strongroom="400. Some empty values that Vault rejects are accepted",
    vault="400 or 500",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
OMITTED_FIELD: Final = Difference(
    request="An update without `alias_metadata`, `bound_claims_type`, a quota setting, or a field of an LDAP user "
    "or group",
    strongroom="Keeps the value",
    vault="Resets it",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
MOUNT_SETTINGS: Final = Difference(
    request="Set `allowed_managed_keys`, `delegated_auth_accessors` or `identity_token_key` on a mount",
    strongroom="Ignored with a warning, so a Terraform plan is never empty",
    vault="Stored",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.REPORT, "the setting {name} has no effect"),
    handback=NO_EFFECT,
    is_tested=False,
)
VERSION: Final = Difference(
    request="Read the version in `sys/health`",
    strongroom="With a suffix: `1.21.0+strongroom.<version>.ent`. The test helper of Spring Vault cannot parse it; "
    "applications do not use that helper",
    vault="Plain",
    openbao="Plain",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
BARE_LINE_FEED: Final = Difference(
    request="A request head with bare LF line ends, a folded header, a repeated `Content-Length`, or that and "
    "`Transfer-Encoding`",
    strongroom="400, because a proxy may frame it differently",
    vault="200",
    openbao="200",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
PARENT_SEGMENT: Final = Difference(
    request="A path with a `..` segment",
    strongroom="400",
    vault=SAME,
    openbao="307",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
WRONG_REVOCATION_IDENTIFIER: Final = Difference(
    request="Revoke a token or secret ID with its accessor as the value, or a prefix of leases as one lease",
    strongroom="Rejected",
    vault="Accepted, and revokes nothing",
    openbao="Accepted, and revokes nothing",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
NEIGHBORING_RESTRICTION: Final = Difference(
    request="A restriction under another path's name for it, such as `token_policies` for `auth/token/create`",
    strongroom="Rejected, with the intended name",
    vault="Accepted, without the restriction",
    openbao="Accepted, without the restriction",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
