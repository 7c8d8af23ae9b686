"""Two lists with expiring entries: the identity access list of instances, and the role tag deny list."""

import math
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Any, Final

import msgspec

from strongroom_node.auth.aws.engine import AWSAuthEngine
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Text
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64, decode_base64url, encode_base64url
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_rfc3339, seconds_to_micros
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import Records, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.transaction import Transaction

AddEntryCallback = Callable[[AWSAuthEngine, str], Awaitable[None]]

SAFETY_BUFFER_SECONDS: Final = 72 * 3600.0
"""How long an entry is kept after it expires, as in Vault."""
TAG_SAFETY_BUFFER_SECONDS: Final = 180 * 24 * 3600.0
"""How long the periodic tidy keeps a denied role tag after it expires, by default and as in Vault."""
PAGE_SIZE: Final = 256

EXPIRY_INDEX: Final = "due/"
"""The storage prefix of the index that orders the entries of each list by expiry time."""

ACCESS_LIST: Final = "identity-accesslist"
DENY_LIST: Final = "roletag-denylist"
_OLD_NAMES: Final = {ACCESS_LIST: "identity-whitelist", DENY_LIST: "roletag-blacklist"}


class AccessOrDenyListEntry(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An instance that has logged in, or a denied role tag, which uses only the time fields (Unix seconds).

    `disallow_reauthentication` means that the instance may not log in again, in which case it has no nonce.
    """

    created: float
    expires: float
    updated: float = 0.0
    role: str = ""
    nonce: str = ""
    pending_time: str = ""
    disallow_reauthentication: bool = msgspec.field(name="once", default=False)

    def __repr__(self) -> str:
        """Omit the nonce, which is a credential."""
        return f"<AccessOrDenyListEntry {self.role}>"


class TidyConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Settings for the deletion of expired entries."""

    safety_buffer: float = SAFETY_BUFFER_SECONDS
    disable_periodic_tidy: bool = False


TIDY_CONFIGS: Final = {
    list_name: Records(f"config/tidy/{list_name}", TidyConfig) for list_name in (ACCESS_LIST, DENY_LIST)
}


def load_entry(source: Any, list_name: str, name: str) -> AccessOrDenyListEntry | None:
    """Return an entry as a view or transaction sees it, or None."""
    entry: AccessOrDenyListEntry | None = source.get_cached(_build_entry_key(list_name, name), _decode)
    return entry


def put_entry(tx: Transaction, list_name: str, name: str, entry: AccessOrDenyListEntry) -> None:
    """Write an entry and its expiry index key."""
    remove_entry(tx, list_name, name)
    tx.put(_build_entry_key(list_name, name), _encode(entry))
    tx.put(_build_expiry_key(list_name, entry.expires, name), b"")


def remove_entry(tx: Transaction, list_name: str, name: str) -> None:
    """Delete an entry and its expiry index key, if it exists."""
    entry = load_entry(tx, list_name, name)
    if entry is not None:
        tx.delete(_build_entry_key(list_name, name))
        tx.delete(_build_expiry_key(list_name, entry.expires, name))


async def run_periodic_tidy(engine: AWSAuthEngine) -> float:
    """Delete entries that expired more than the safety buffer ago, in lists that have periodic tidy enabled.

    Return the time at which the next entry can be deleted.
    """
    next_tidy_at = math.inf
    for list_name in (ACCESS_LIST, DENY_LIST):
        settings = _get_tidy_settings(engine, list_name)
        if not settings.disable_periodic_tidy:
            await _remove_expired(engine, list_name, settings.safety_buffer)
            for earliest_key in engine.view.walk(f"{EXPIRY_INDEX}{list_name}/", limit=1):
                next_tidy_at = min(next_tidy_at, int(earliest_key[:16], 16) / MICROSECONDS + settings.safety_buffer)
    return next_tidy_at


async def _remove_expired(engine: AWSAuthEngine, list_name: str, buffer_seconds: float) -> None:
    cutoff_hex = f"{seconds_to_micros(max(0.0, engine.system.now() - buffer_seconds)):016x}"
    while True:
        expired = [
            key for key in engine.view.walk(f"{EXPIRY_INDEX}{list_name}/", limit=PAGE_SIZE) if key[:16] <= cutoff_hex
        ]
        if not expired:
            return
        with engine.view.transaction() as tx:
            for expiry_key in expired:
                tx.delete(f"{EXPIRY_INDEX}{list_name}/{expiry_key}")
                name = decode_base64url(expiry_key[17:]).decode()
                entry = load_entry(tx, list_name, name)  # a write in flight may have extended it
                if entry is not None and _build_expiry_key(list_name, entry.expires, name).endswith(expiry_key):
                    remove_entry(tx, list_name, name)
        await tx.commit()


def _get_tidy_settings(engine: AWSAuthEngine, list_name: str) -> TidyConfig:
    return TIDY_CONFIGS[list_name].get(engine.view) or _build_default_tidy_settings(list_name)


def _build_default_tidy_settings(list_name: str) -> TidyConfig:
    return TidyConfig(safety_buffer=TAG_SAFETY_BUFFER_SECONDS if list_name == DENY_LIST else SAFETY_BUFFER_SECONDS)


def _build_entry_key(list_name: str, name: str) -> str:
    return f"{list_name}/{encode_base64url(name.encode())}"  # tags contain slashes


def _build_expiry_key(list_name: str, expires_at: float, name: str) -> str:
    return f"{EXPIRY_INDEX}{list_name}/{seconds_to_micros(expires_at):016x}/{encode_base64url(name.encode())}"


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(AccessOrDenyListEntry).decode


async def _list_entries(list_name: str, engine: AWSAuthEngine, _request: Request) -> Response | None:
    names = iter_time_sliced(engine.view.list_page(f"{list_name}/"))
    return listing(sorted([decode_base64url(name).decode() async for name in names]))


async def _read_entry(list_name: str, engine: AWSAuthEngine, request: Request) -> Response | None:
    entry = load_entry(engine.view, list_name, _parse_entry_name(list_name, request))
    if entry is None:
        return None
    data = {
        "creation_time": format_rfc3339(entry.created),
        "expiration_time": format_rfc3339(entry.expires),
    }
    if list_name == ACCESS_LIST:
        data |= {
            "role": entry.role,
            "client_nonce": entry.nonce,
            "pending_time": entry.pending_time,
            "last_updated_time": format_rfc3339(entry.updated),
        }
        return Response(data={**data, "disallow_reauthentication": entry.disallow_reauthentication})
    return Response(data=data)


async def _write_entry(
    list_name: str, add_entry: AddEntryCallback, engine: AWSAuthEngine, request: Request
) -> Response | None:
    await add_entry(engine, _parse_entry_name(list_name, request))
    return None


async def _delete_entry(list_name: str, engine: AWSAuthEngine, request: Request) -> Response | None:
    with engine.view.transaction() as tx:
        remove_entry(tx, list_name, _parse_entry_name(list_name, request))
    await tx.commit()
    return None


def _parse_entry_name(list_name: str, request: Request) -> str:
    """Return the entry name from the URL. A role tag may be in base64, because it is not URL-safe."""
    name: str = request.fields["name"]
    if list_name == DENY_LIST and not name.startswith("v1:"):
        try:
            return decode_base64(name).decode().strip()
        except (Base64Invalid, UnicodeError) as error:
            raise BadRequest("the role tag must be unmodified, optionally base64-encoded") from error
    return name


def _describe_tidy_config(settings: TidyConfig) -> dict[str, Any]:
    return {"safety_buffer": int(settings.safety_buffer), "disable_periodic_tidy": settings.disable_periodic_tidy}


async def _tidy_now(list_name: str, engine: AWSAuthEngine, request: Request) -> Response | None:
    engine.system._require_undisputed_time()  # noqa: SLF001 -- not part of the plugin API
    await _remove_expired(engine, list_name, request.get("safety_buffer", SAFETY_BUFFER_SECONDS))
    return None


def declare_list_paths(list_name: str, add_entry: AddEntryCallback | None = None) -> tuple[Path, ...]:
    """Declare a list's paths under its current and deprecated names. `add_entry` adds the entry named in the URL."""
    safety_buffer_field = Duration("How long entries are retained after they expire.", default=SAFETY_BUFFER_SECONDS)
    default_config = _build_default_tidy_settings(list_name)
    description, paths = "identity access list entries" if list_name == ACCESS_LIST else "denied role tags", []
    title = "Identity access list" if list_name == ACCESS_LIST else "Role tag deny list"
    for name in (list_name, _OLD_NAMES[list_name]):
        is_old_name = name != list_name
        paths += [
            Path(
                name,
                list=partial(_list_entries, list_name),
                help=f"List {description}.",
                title=title,
                ui_hidden=is_old_name,
            ),
            Path(
                f"{name}/{{name+}}",
                fields={
                    "name": Text(
                        "ID of the instance."
                        if list_name == ACCESS_LIST
                        else "The role tag, optionally base64-encoded."
                    )
                },
                read=partial(_read_entry, list_name),
                update=None if add_entry is None else partial(_write_entry, list_name, add_entry),
                delete=partial(_delete_entry, list_name),
                help=f"Manage {description}.",
                title="Instance" if list_name == ACCESS_LIST else "Denied role tag",
            ),
            *TIDY_CONFIGS[list_name].paths(
                f"config/tidy/{name}",
                fields={
                    "safety_buffer": replace(safety_buffer_field, default=default_config.safety_buffer),
                    "disable_periodic_tidy": Bool("Disable the periodic deletion of expired entries."),
                },
                describe=_describe_tidy_config,
                build_record=lambda old_config, request: apply_request_fields(old_config or default_config, request),
                delete=TIDY_CONFIGS[list_name].delete,
                help="Configure the periodic deletion of expired entries.",
                title=f"{title} tidy settings",
                ui_hidden=is_old_name,
            ),
            Path(
                f"tidy/{name}",
                fields={"safety_buffer": safety_buffer_field},
                update=partial(_tidy_now, list_name),
                help="Delete expired entries now.",
                title=f"Tidy the {title.lower()}",
                ui_hidden=is_old_name,
            ),
        ]
    return tuple(paths)
