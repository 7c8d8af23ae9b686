"""Normalize the policy names of a token."""

from collections.abc import Callable, Iterable
from typing import Final

from strongroom_node.sdk.errors import BadRequest

ROOT_POLICY: Final = "root"
DEFAULT_POLICY: Final = "default"
RESPONSE_WRAPPING_POLICY: Final = "response-wrapping"
CONTROL_GROUP_POLICY: Final = "control-group"
NON_ASSIGNABLE_POLICIES: Final = frozenset({RESPONSE_WRAPPING_POLICY, CONTROL_GROUP_POLICY})


def require_still_granted(policies: Iterable[str], *, is_granted: Callable[[str], bool]) -> None:
    """Reject a renewal with BadRequest if the token has a policy that its role has lost. An added one is no reason."""
    for name in policies:
        if name != DEFAULT_POLICY and not is_granted(name):
            raise BadRequest(f'failed to renew entry: the role no longer grants the policy "{name}": log in again')


def sanitize_policies(names: Iterable[str], *, add_default: bool) -> tuple[str, ...]:
    """Return policy names lowercased, stripped, deduplicated and sorted.

    `root` replaces all other policies. Otherwise `default` is added if `add_default` is set.
    """
    normalized = {name.strip().lower() for name in names} - {""}
    if ROOT_POLICY in normalized:
        return (ROOT_POLICY,)
    if add_default:
        normalized.add(DEFAULT_POLICY)
    return tuple(sorted(normalized))


def deduplicate_names(names: Iterable[str]) -> tuple[str, ...]:
    """Return names lowercased, stripped, deduplicated and sorted."""
    return tuple(sorted({name.strip().lower() for name in names} - {""}))
