"""Differences in how policies are parsed, and in what they decide."""

from typing import Final

from strongroom_node.differences.row import NO_EFFECT, NOT_COMPARED, SAME, Action, Difference, Effect

POLICY_SYNTAX: Final = Difference(
    request="A policy with a byte order mark, a duration such as `1d2h`, or `\\/` in JSON",
    strongroom="Accepted",
    vault="Rejected: also a repeated attribute",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(Action.CORRECT, "its text is rewritten for the target"),
)

LITERAL_STAR: Final = Difference(
    request="Write a policy with a `deny` or a constraint on a path such as `kv/*/db`, `kv/*.key` or `kv/+-prod`",
    strongroom="Rejected. A stored policy keeps working",
    vault="Accepted, and the rule matches nothing",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)

NESTED_RESTRICTION: Final = Difference(
    request="Reading `kv/a/prod/db` with `read` on `kv/*` and a `deny` on `kv/+/prod/*`; likewise a constraint",
    strongroom="Rejected",
    vault="Accepted: the rule with fewer `+` wins",
    openbao="Accepted",
    takeover=Effect(Action.REPORT, "these restrictions lost to a wider grant in {product}, and now apply: {rules}"),
    handback=Effect(Action.CONSENT, "in {product}, these restrictions lose to a wider grant: {rules}", "nested"),
)

OVERRIDDEN_RESTRICTION: Final = Difference(
    request="Write a policy with a grant of `kv/a/*` and a `deny` on `kv/+/hr/*`, but no rule for `kv/a/hr/*`; or with"
    " a `deny` on `secret/data/hr/` without `*`",
    strongroom="Rejected. A stored policy keeps working",
    vault="Accepted, and the secrets stay readable",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)

MOUNT_LIFTS_RESTRICTION: Final = Difference(
    request="Enable, upgrade or move to a KV version 2 mount `old/` while a policy denies `old/hr/*`, but not"
    " `old/data/hr/*`",
    strongroom="Rejected",
    vault="Accepted, and the `deny` matches nothing",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)

INVALID_CONDITION: Final = Difference(
    request="Write a policy with an invalid `control_group`, `mfa_methods` or `subscribe_event_types`",
    strongroom="Rejected. In a stored policy, the rule fails closed",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)

PASSWORD_POLICY_KEY: Final = Difference(
    request="Write a password policy with an unknown key, such as `min_chars`",
    strongroom="Rejected. A stored policy keeps working",
    vault="Accepted, and the key is ignored",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)

WITHHELD_LISTING: Final = Difference(
    request="Listing a folder whose most specific rule does not allow it",
    strongroom="Rejected",
    vault="Accepted: `list` on `kv/*` lists `kv/hr/`, whatever `kv/hr/*` says",
    openbao="Accepted: `list` on `kv/*` lists `kv/hr/` despite a `deny` on `kv/+`",
    takeover=Effect(Action.REPORT, "a folder that {product} listed cannot be listed with these rules: {rules}"),
    handback=Effect(
        Action.CONSENT,
        "{product} lists a folder that these rules withhold, unless a rule has its exact path: {rules}",
        "listing",
    ),
)

GRANTED_LISTING: Final = Difference(
    request="`LIST kv/shop/` with `list` on `kv/shop/*` and a `deny` on `kv/*`",
    strongroom="Accepted",
    vault="Rejected",
    openbao=SAME,
    takeover=Effect(Action.REPORT, "a folder that {product} did not list can be listed with these rules: {rules}"),
    handback=Effect(
        Action.REPORT, "{product} does not list a folder with these rules, unless a grant has its exact path: {rules}"
    ),
)

NAME_CASE: Final = Difference(
    request="Writing `auth/userpass/users/Admin/password` with a wildcard, although a rule withholds `users/admin*`",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=Effect(Action.REPORT, "these rules restrict a name in any case: {rules}"),
    handback=Effect(
        Action.CONSENT, "in {product}, a name in another case or with spaces may escape these rules: {rules}", "case"
    ),
)

TRAILING_SLASH: Final = Difference(
    request="`sys/mounts/kv/` with a grant of `sys/mounts/*` and a `deny` on `sys/mounts/kv`; likewise "
    "reading or deleting `kv/metadata/a/`",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=Effect(Action.REPORT, "these rules restrict a path with and without its trailing slash: {rules}"),
    handback=Effect(
        Action.CONSENT, "in {product}, adding or removing a trailing slash escapes these rules: {rules}", "slash"
    ),
)

INNER_TUNE_PATH: Final = Difference(
    request="`sys/mounts/kv/a/tune` without access to `sys/mounts/kv/tune`",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=Effect(Action.REPORT, "these rules also restrict tuning through a path inside the mount: {rules}"),
    handback=Effect(
        Action.CONSENT, "in {product}, tuning through a path inside the mount escapes these rules: {rules}", "tune"
    ),
)

GRANT_SPELLING: Final = Difference(
    request="`sys/mounts/kv` with a grant of `sys/mounts/kv/`, or `users/ann` with one of `users/Ann`",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=Effect(
        Action.REPORT, "these rules also grant a name in lower case or without its trailing slash: {rules}"
    ),
    handback=Effect(
        Action.REPORT, "in {product}, these rules do not grant a name in lower case or without its slash: {rules}"
    ),
)

REQUEST_SPELLING: Final = Difference(
    request="`sys/mounts/kv/` with a grant of `sys/mounts/kv`, or `group/name/Ops` with one of `group/name/ops`",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.REPORT, "in {product}, a request must spell a name as its grant does, in case and trailing slash"
    ),
)

EQUIVALENT_ROUTE: Final = Difference(
    request="A [path with the same effect](policies.md#paths-with-the-same-effect) as one that a policy withholds",
    strongroom="Rejected",
    vault=SAME,
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.CONSENT, "{product} has other paths with the same effect, which escape these rules: {rules}", "routes"
    ),
)

PARAMETER_VALUE: Final = Difference(
    request='`dev-a,admin` for a list that allows `dev-*`, or `"true"` where `true` is denied',
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=Effect(Action.REPORT, "parameters are also compared after parsing, and item by item: {rules}"),
    handback=Effect(
        Action.CONSENT,
        "in {product}, a list, or a value of another type or case, escapes the constraints of {rules}",
        "parameters",
    ),
)

EMPTY_PARAMETER: Final = Difference(
    request="An empty value that `allowed_parameters` does not list",
    strongroom="Rejected",
    vault="Accepted",
    openbao=SAME,
    takeover=Effect(Action.REPORT, "an empty value must be listed in the allowed_parameters of {rules}"),
    handback=Effect(
        Action.CONSENT, "in {product}, an empty value escapes the allowed_parameters of {rules}", "empty-parameters"
    ),
)

PARAMETER_TYPE: Final = Difference(
    request='`"true"` or `60m` where `allowed_parameters` lists `true` or `1h`, or a listed number',
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected: also a list of allowed items",
    takeover=Effect(Action.REPORT, "an allowed value is also accepted in another type or notation: {rules}"),
    handback=Effect(
        Action.REPORT, "{product} may reject a number, a list, or another notation of a value allowed by {rules}"
    ),
)

OVERRIDING_FIELD: Final = Difference(
    request="A field that [overrides a constrained one](policies.md#parameter-constraints), such as `not_before`",
    strongroom="Rejected",
    vault="Accepted: it ignores most such fields",
    openbao="Accepted",
    takeover=Effect(Action.REPORT, "constraints also apply to the fields that override their parameters: {rules}"),
    handback=Effect(
        Action.CONSENT, "in {product}, another field may override a parameter that is constrained by {rules}", "fields"
    ),
)

UNLIMITED_PAGE: Final = Difference(
    request="A listing with `limit=0` under a `pagination_limit`",
    strongroom="Rejected",
    vault=SAME,
    openbao="Accepted: it returns all keys",
    takeover=Effect(Action.REPORT, "limit=0 is rejected by the pagination_limit of {rules}"),
    handback=Effect(Action.CONSENT, "in {product}, limit=0 escapes the pagination_limit of {rules}", "pagination"),
)

TEMPLATE_SLASH: Final = Difference(
    request="A path that a template grants with a value such as `eu/shop`",
    strongroom="Rejected",
    vault="Accepted",
    openbao=SAME,
    takeover=Effect(Action.REPORT, "these rules grant nothing, or deny more, if a value contains /, + or *: {rules}"),
    handback=Effect(
        Action.CONSENT,
        "in {product}, a value with / widens a grant, and one with /, + or * escapes a deny rule: {rules}",
        "templates",
    ),
)

TEMPLATE_LOCKOUT: Final = Difference(
    request="Any other request of a caller whose template value contains `/`, `+` or `*`",
    strongroom="Accepted",
    vault=SAME,
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(Action.REPORT, "{product} rejects every request of a caller with /, + or * in a value for {rules}"),
)

EMPTY_TEMPLATE: Final = Difference(
    request="`kv/a` with a grant of `kv/{{identity.entity.metadata.team}}*` and an empty `team`",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=Effect(Action.REPORT, "these rules are skipped if their metadata is empty: {rules}"),
    handback=Effect(
        Action.CONSENT, "{product} applies these rules even if their metadata is empty: {rules}", "empty-templates"
    ),
)

EMPTY_TEMPLATE_DENIAL: Final = Difference(
    request="`kv/a` with a grant of `kv/*`, a `deny` on `kv/{{identity.entity.metadata.team}}*` and an empty `team`",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=Effect(Action.REPORT, "these deny rules are skipped if their metadata is empty: {rules}"),
    handback=Effect(Action.REPORT, "{product} applies these deny rules even if their metadata is empty: {rules}"),
)
