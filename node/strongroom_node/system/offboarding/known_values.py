"""Decide whether a KV secret still has a value that a person has seen. A new version alone is no rotation."""

import re
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import Any, Final, Literal

import msgspec

from strongroom_node.core.denied_objects import locate_secret
from strongroom_node.engines.kv.catalog import has_secret, read_secret_metadata
from strongroom_node.engines.kv.engine import build_data_key
from strongroom_node.engines.kv.record import SecretMetadata
from strongroom_node.policy.visibility import Visibility
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS
from strongroom_node.system.offboarding.access import Access

_VERSIONS_MAX: Final = 10
"""How many of the versions that the person could read are compared: as many as a secret retains by default."""
_KEYS_MAX: Final = 20
_SEARCH_BYTES_MAX: Final = 10_000_000
"""Bytes that are searched for embedded passwords, summed over the passwords of a secret: about 10 ms."""
_FRAGMENT: Final = re.compile(r"[^\s:@/;=,&?\"']{6,}")
"""A part of a URL, a connection string or a file that could be a password."""


@dataclass(frozen=True, slots=True)
class SecretState:
    """What has happened to a secret since a person's last request. `written_at` is in Unix seconds, or 0 if unknown."""

    status: Literal["unknown", "unchanged", "partly changed", "changed since; check", "missing", "rotated"]
    written_at: int = 0
    keys: tuple[str, ...] = ()
    """The keys whose values the person knows, wholly or in part."""


async def find_secret_state(
    access: Access,
    mount: Mount,
    path: str,
    last_time: int,
    run_blocking: Callable[..., Awaitable[Any]],
    *,
    is_moved: bool = False,
) -> SecretState:
    """Compare a secret with its state at `last_time`, as far as the caller could with its own requests.

    `is_moved` means that the person saw this secret under another path.
    """
    secret_filter, name = locate_secret(access.authorizer, mount, path)
    if access.is_locked() or secret_filter.check_requested_secret(name) is not Visibility.METADATA:
        return SecretState("unknown")
    view = access.components.scope.view(mount.storage_prefix)
    if not has_secret(view, name):
        return SecretState("missing")
    secret = read_secret_metadata(view, name)
    version = None if secret is None else secret.get_version(secret.current_version)
    if secret is None or version is None:
        return SecretState("unknown")
    written_at = (version.created if version.origin is None else version.origin[1]) // MICROSECONDS  # of an undo's data
    if written_at <= last_time:
        return SecretState("unchanged", written_at)
    had_other_secret = not is_moved and secret.at_path_since // MICROSECONDS > last_time
    now = int(access.components.now() * MICROSECONDS)
    numbers = _list_compared_versions(secret, last_time)
    readable = [
        number
        for number in numbers
        if not secret.versions[number - secret.first_version].is_deleted_or_destroyed(now)
        and access.may_read_version(f"{mount.path}data/{name}", number)
    ]
    if had_other_secret or len(readable) <= 1 or readable[0] != secret.current_version:
        return SecretState("changed since; check", written_at)
    bodies = [view.get(build_data_key(secret, number)) or b"{}" for number in readable]
    same_keys, similar_keys = await run_blocking(compare_versions, bodies[0], bodies[1:])
    keys = (*same_keys, *similar_keys)[:_KEYS_MAX]
    is_rotated = not keys and readable == numbers
    return SecretState(
        "partly changed" if same_keys else "rotated" if is_rotated else "changed since; check", written_at, keys
    )


def _list_compared_versions(secret: SecretMetadata, last_time: int) -> list[int]:
    """Return the current version's number, and those of the latest versions that existed at `last_time`."""
    versions = enumerate(secret.versions, secret.first_version)
    seen = [number for number, version in versions if version.created // MICROSECONDS <= last_time]
    return [secret.current_version, *seen[-_VERSIONS_MAX:]]


def compare_versions(current: bytes, seen: list[bytes]) -> tuple[list[str], list[str]]:
    """Return the keys that have a value of a seen version, under any key, and those that have only a part of one."""
    seen_values = {value for body in seen for value in _iter_values(_decode(body))}
    seen_fragments = {fragment for value in seen_values for fragment in _FRAGMENT.findall(value)}
    passwords = sorted(seen_values & seen_fragments)[: _SEARCH_BYTES_MAX // len(current)]
    same_keys = []
    similar_keys = []
    for key, item in sorted(_decode(current).items()):
        values = set(_iter_values(item))
        text = " ".join(values)
        if values & seen_values:
            same_keys.append(key)
        elif seen_fragments.intersection(_FRAGMENT.findall(text)) or any(each in text for each in passwords):
            similar_keys.append(key)
    return same_keys, similar_keys


_decode: Final = msgspec.json.Decoder(dict[str, Any], float_hook=str).decode
"""Keeps a number as text, because a stored one may exceed the range of a float."""


def _iter_values(item: Any) -> Iterator[str]:
    """Yield the strings and numbers in a JSON value. Booleans and empty values are no secrets."""
    pending = [item]
    while pending:
        value = pending.pop()
        if isinstance(value, dict | list):
            pending += value.values() if isinstance(value, dict) else value
        elif value is not None and not isinstance(value, bool) and (text := str(value).strip()):
            yield text
