"""Parse the ARNs of AWS principals and match them against a role's bindings.

Source: https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_identifiers.html
"""

import re
from dataclasses import dataclass
from typing import Final

_ARN: Final = re.compile(
    r"arn:(?P<partition>aws[a-z-]*):(?P<service>iam|sts)::(?P<account>\d{12}):"
    r"(?P<kind>user|role|assumed-role|instance-profile)/(?P<rest>[!-~]{1,1024})"
)
_WILDCARD_ARN: Final = re.compile(r"arn:aws[a-z-]*:(iam|sts)::\d{12}:[!-~]*")


@dataclass(frozen=True, slots=True)
class IAMPrincipal:
    """An IAM user, role or instance profile. `session` is the session name of an assumed role."""

    partition: str
    account: str
    kind: str
    name: str
    session: str = ""

    @property
    def canonical_arn(self) -> str:
        """Return the canonical ARN, which has no path and is the same for every ARN form of the principal."""
        return f"arn:{self.partition}:iam::{self.account}:{self.kind}/{self.name}"


def parse_arn(arn: str) -> IAMPrincipal:
    """Parse the ARN of a user, role or instance profile. Raise ValueError for other ARNs, such as the root user."""
    match = _ARN.fullmatch(arn)
    if match is None:
        raise ValueError("not the ARN of a user, role or instance profile")
    parts = match["rest"].split("/")
    if match["kind"] == "assumed-role":
        if len(parts) != 2 or not all(parts):
            raise ValueError("not a valid assumed-role ARN")
        return IAMPrincipal(match["partition"], match["account"], "role", parts[0], parts[1])
    if not parts[-1]:
        raise ValueError("missing the name of the user, role or instance profile")
    return IAMPrincipal(match["partition"], match["account"], match["kind"], parts[-1])


def is_wildcard(bound_arn: str) -> bool:
    """Return whether a bound ARN ends in `*`. Anywhere else in an ARN, `*` is a literal character."""
    return bound_arn.endswith("*")


def matches_bound_arn(arn: str, bound_arns: tuple[str, ...]) -> bool:
    """Return whether a full ARN, including its path, matches one of the bound ARNs exactly or by trailing wildcard."""
    return any(
        arn.startswith(bound_arn[:-1]) if is_wildcard(bound_arn) else arn == bound_arn for bound_arn in bound_arns
    )


def matches_wildcard_for_any_path(principal: IAMPrincipal, wildcards: tuple[str, ...]) -> bool:
    """Return whether one of the wildcard ARNs matches the principal regardless of its path."""
    before_path = principal.canonical_arn.partition("/")[0] + "/"
    return any(before_path.startswith(bound_arn[:-1]) for bound_arn in wildcards)


def validate_bound_arn(bound_arn: str) -> None:
    """Raise ValueError for a bound ARN that can never match, or that matches principals of any account."""
    if not is_wildcard(bound_arn):
        if parse_arn(bound_arn).session:
            raise ValueError(
                "bind the role instead of a session, because other callers can choose the same session name"
            )
    elif _WILDCARD_ARN.fullmatch(bound_arn) is None:
        raise ValueError(
            "a wildcard is allowed only after the account number; otherwise it would match any AWS account"
        )
