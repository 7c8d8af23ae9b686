"""A github mount and its stored records."""

import re
from collections.abc import Iterable
from typing import Any, Final

import msgspec

from strongroom_node.sdk.errors import UnsupportedPath
from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams, sanitize_policies
from strongroom_node.sdk.web.engine import WebEngine

DEFAULT_KEY: Final = "default"
"""The map entry whose policies apply to every member, as in Vault."""

_MAP_KEY_PATTERN: Final = re.compile(r"[\w-]{1,256}", re.ASCII)


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The organization that users must be members of. `organization_id` is 0 until it is known."""

    organization: str
    organization_id: int = 0
    base_url: str = ""
    token: TokenParams = TokenParams()


def is_valid_map_key(name: str) -> bool:
    """Return whether a string is a valid GitHub username or team slug. A team's display name often is not."""
    return _MAP_KEY_PATTERN.fullmatch(name) is not None


def validate_key(name: str) -> str:
    """Return a GitHub username or team slug unchanged. Raise UnsupportedPath if it is invalid."""
    if not is_valid_map_key(name):
        raise UnsupportedPath
    return name


_POLICY_MAP: Final[dict[str, Any]] = {"field": "key", "key": validate_key, "encode": str.encode, "decode": bytes.decode}
"""The options of a map from names to comma-separated policy lists, which are stored as written."""

CONFIG: Final = Records("config", Config)
TEAMS: Final = Records("team/", str, **_POLICY_MAP)
USERS: Final = LoginRecords(
    "user/",
    str,
    kind=RecordKind.MAPPED_USER,
    token_field="username",
    get_policies=lambda text: text.split(","),
    **_POLICY_MAP,
)


class GitHubEngine(WebEngine):
    """A github mount."""

    def get_config(self) -> Config | None:
        """Return the configuration, or None if the mount is not configured."""
        return CONFIG.get(self.view)

    def find_mappings(self, teams: Iterable[str], user: str) -> dict[str, str]:
        """Return the map entries that apply to this user and these teams, by storage key."""
        lookups = [(TEAMS, name) for name in (DEFAULT_KEY, *teams)] + [(USERS, name) for name in (DEFAULT_KEY, user)]
        mappings_by_key = {
            records.prefix + name.lower(): records.get(self.view, name.lower())
            for records, name in lookups
            if is_valid_map_key(name)
        }
        return {key: policy_list for key, policy_list in mappings_by_key.items() if policy_list}


def collect_policies(policy_lists: Iterable[str]) -> tuple[str, ...]:
    """Return the policy names in these comma-separated lists."""
    return sanitize_policies([policy for policy_list in policy_lists for policy in policy_list.split(",")])
