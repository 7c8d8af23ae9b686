"""Differences in the limits of tokens, and in rate limit quotas."""

from typing import Final

from strongroom_node.differences.row import NO_EFFECT, NOT_COMPARED, Action, Difference, Effect

BATCH_TOKEN_LIMITS: Final = Difference(
    request="Request a batch token from a token role that limits uses, period or lifetime",
    strongroom="Rejected",
    vault="Accepted, without the limit",
    openbao="Accepted, without the limit",
    takeover=Effect(Action.REPORT, "it rejects requests for batch tokens, to which its {limits} cannot apply"),
    handback=Effect(
        Action.CORRECT,
        "its token_type becomes service, because {product} would issue batch tokens without its {limits}",
    ),
)
BATCH_MOUNT_USES: Final = Difference(
    request="Write `token_num_uses` on a mount with `token_type=batch`, or tune a mount with that limit to this type",
    strongroom="Rejected",
    vault="Accepted, without the limit",
    openbao="Accepted, without the limit",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
ROLE_DEFAULT_POLICY: Final = Difference(
    request="The `default` policy, from a token role with `token_no_default_policy` and no list of policies",
    strongroom="Omitted",
    vault="Added",
    openbao="Added",
    takeover=Effect(Action.REPORT, "its new tokens lack the default policy: {product} ignored token_no_default_policy"),
    handback=Effect(Action.REPORT, "{product} ignores its token_no_default_policy, unless it disallows default too"),
)
ROLE_TOKEN_TTLS: Final = Difference(
    request="The TTL of a token from a token role with `token_ttl` or `token_max_ttl`",
    strongroom="Limited",
    vault="Not limited: both fields are ignored",
    openbao="Not limited: both fields are ignored",
    takeover=NO_EFFECT,
    handback=Effect(Action.CONSENT, "{product} ignores its token_ttl and token_max_ttl, so tokens last longer", "ttl"),
)
ROLE_TOKEN_RENEWAL: Final = Difference(
    request="Renew a token role's token beyond the `period` or `explicit_max_ttl` that its creator requested",
    strongroom="Limited",
    vault="Not limited: only the role's values apply",
    openbao="Not limited: only the role's values apply",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
LEASE_LOOKUP_PREFIX: Final = Difference(
    request="`sys/leases/lookup?prefix=` without permission on the path with that prefix",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
FOLDER_QUOTA: Final = Difference(
    request="Read `kv/a/b` under a quota on `kv/a/`",
    strongroom="Limited",
    vault="Not limited",
    openbao="Not limited",
    takeover=Effect(Action.CORRECT),
    handback=Effect(Action.CORRECT, "its path gets a *, without which {product} limits nothing below it"),
)
GLOB_QUOTA_LISTING: Final = Difference(
    request="List `kv/a/` under a quota on `kv/a/*`",
    strongroom="Limited",
    vault="Not limited",
    openbao="Not limited",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.CONSENT, "{product} does not count a listing of {folder} itself: add a quota on that path", "listing"
    ),
)
EXACT_QUOTA_LISTING: Final = Difference(
    request="List `kv/a/` under a quota on `kv/a`",
    strongroom="Not limited",
    vault="Limited",
    openbao="Limited",
    takeover=Effect(
        Action.REPORT, "it no longer counts a listing of its path, which needs a quota with a trailing slash"
    ),
    handback=NO_EFFECT,
)
QUOTA_NAME_CASE: Final = Difference(
    request="Spell a user's or role's name in another case than a quota's path, or than its `kubernetes` role",
    strongroom="Limited",
    vault="Not limited",
    openbao="Not limited",
    takeover=NO_EFFECT,
    handback=Effect(Action.CONSENT, "in {product}, a client avoids it by spelling the name in another case", "case"),
)
QUOTA_ROLE: Final = Difference(
    request="Log in under a quota whose `role` has capitals, or whose path is below the mount",
    strongroom="Limited",
    vault="Not limited",
    openbao="Not limited",
    takeover=NO_EFFECT,
    handback=Effect(Action.CORRECT, "it names its mount and the role in lower case, as {product} requires"),
)
QUOTA_GROUPING: Final = Difference(
    request="Exceed only the limit that a quota's `group_by` or `secondary_rate` adds",
    strongroom="Limited",
    vault="Not limited, except in Vault Enterprise",
    openbao="Not limited",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.CONSENT, "{product} allows its rate to each client address, in place of group_by={group_by}", "group-by"
    ),
)
EXEMPT_PREFIX: Final = Difference(
    request="Read `kv/ab` if `kv/a` is exempt from quotas",
    strongroom="Limited",
    vault="Not limited",
    openbao="Not limited",
    takeover=Effect(Action.REPORT, "these exempt paths no longer cover longer paths, unless you add a *: {paths}"),
    handback=Effect(Action.CONSENT, "{product} also exempts every path that starts with {paths}", "exempt-paths"),
)
QUOTA_WITHOUT_MOUNT: Final = Difference(
    request="Read a quota after its mount was disabled",
    strongroom="Found",
    vault="Not found",
    openbao="Not found",
    takeover=NO_EFFECT,
    handback=Effect(Action.OMIT, "{product} has no quota without a mount, so it would not limit {mounts}"),
)
QUOTA_ROLE_METHOD: Final = Difference(
    request="A quota with a `role` on a method other than `approle`, `azure`, `gcp`, `jwt`, `oidc` and `kubernetes`",
    strongroom="Rejected",
    vault="Accepted if the method has roles",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.OMIT),
    handback=NO_EFFECT,
    is_tested=False,
)
