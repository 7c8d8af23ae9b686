"""Two lists with expiring entries: the identity access list of instances, and the role tag deny list."""

import math
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Any, Final

import msgspec

from strongroom_node.auth.aws.engine import AWSAuthEngine
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Text
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64, decode_base64url, encode_base64url
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_micros, micros
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import Records, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.transaction import Transaction

Update = Callable[[AWSAuthEngine, str], Awaitable[None]]

SAFETY_BUFFER_SECONDS: Final = 72 * 3600.0
"""How long an entry is kept after it expires, as in Vault."""
TAG_SAFETY_BUFFER_SECONDS: Final = 180 * 24 * 3600.0
"""Vault's default when the tidy configuration of denied role tags is created."""
PAGE_SIZE: Final = 256

INSTANCES: Final = "identity-accesslist"
TAGS: Final = "roletag-denylist"
_OLD_NAMES: Final = {INSTANCES: "identity-whitelist", TAGS: "roletag-blacklist"}


class ListEntry(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An instance that has logged in, or a denied role tag, which has only times. Times are Unix seconds.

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
        return f"<Entry {self.role}>"


class TidyConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Settings for the deletion of expired entries."""

    safety_buffer: float = SAFETY_BUFFER_SECONDS
    disable_periodic_tidy: bool = False


TIDY: Final = {kind: Records(f"config/tidy/{kind}", TidyConfig) for kind in (INSTANCES, TAGS)}


def load_entry(source: Any, kind: str, name: str) -> ListEntry | None:
    """Return an entry as a view or transaction sees it, or None."""
    entry: ListEntry | None = source.get_checked(_build_entry_key(kind, name), _decode)
    return entry


def put_entry(tx: Transaction, kind: str, name: str, entry: ListEntry) -> None:
    """Write an entry and its expiry index key."""
    remove_entry(tx, kind, name)
    tx.put(_build_entry_key(kind, name), _encode(entry))
    tx.put(_build_expiry_key(kind, entry.expires, name), b"")


def remove_entry(tx: Transaction, kind: str, name: str) -> None:
    """Delete an entry and its expiry index key, if it exists."""
    before = load_entry(tx, kind, name)
    if before is not None:
        tx.delete(_build_entry_key(kind, name))
        tx.delete(_build_expiry_key(kind, before.expires, name))


async def run_periodic_tidy(engine: AWSAuthEngine) -> float:
    """Delete entries that expired more than the safety buffer ago, in lists that have periodic tidy enabled.

    Return when the next entry can be deleted.
    """
    due = math.inf
    for kind in (INSTANCES, TAGS):
        settings = _get_tidy_settings(engine, kind)
        if not settings.disable_periodic_tidy:
            await _remove_expired(engine, kind, settings.safety_buffer)
            for first in engine.view.walk(f"due/{kind}/", limit=1):
                due = min(due, int(first[:16], 16) / MICROSECONDS + settings.safety_buffer)
    return due


async def _remove_expired(engine: AWSAuthEngine, kind: str, buffer_seconds: float) -> None:
    last = f"{micros(max(0.0, engine.system.now() - buffer_seconds)):016x}"
    while True:
        expired = [due for due in engine.view.walk(f"due/{kind}/", limit=PAGE_SIZE) if due[:16] <= last]
        if not expired:
            return
        with engine.view.transaction() as tx:
            for due in expired:
                tx.delete(f"due/{kind}/{due}")
                name = decode_base64url(due[17:]).decode()
                entry = load_entry(tx, kind, name)  # a write in flight may have extended it
                if entry is not None and _build_expiry_key(kind, entry.expires, name).endswith(due):
                    remove_entry(tx, kind, name)
        await tx.commit()


def _get_tidy_settings(engine: AWSAuthEngine, kind: str) -> TidyConfig:
    return TIDY[kind].get(engine.view) or TidyConfig()


def _build_entry_key(kind: str, name: str) -> str:
    return f"{kind}/{encode_base64url(name.encode())}"  # tags contain slashes


def _build_expiry_key(kind: str, expires_at: float, name: str) -> str:
    return f"due/{kind}/{micros(expires_at):016x}/{encode_base64url(name.encode())}"


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(ListEntry).decode


async def _list_entries(kind: str, engine: AWSAuthEngine, _request: Request) -> Response | None:
    return listing(sorted(decode_base64url(name).decode() for name in engine.view.list_page(f"{kind}/")))


async def _read_entry(kind: str, engine: AWSAuthEngine, request: Request) -> Response | None:
    entry = load_entry(engine.view, kind, _parse_entry_name(kind, request))
    if entry is None:
        return None
    data = {
        "creation_time": format_micros(micros(entry.created)),
        "expiration_time": format_micros(micros(entry.expires)),
    }
    if kind == INSTANCES:
        data |= {
            "role": entry.role,
            "client_nonce": entry.nonce,
            "pending_time": entry.pending_time,
            "last_updated_time": format_micros(micros(entry.updated)),
        }
        return Response(data={**data, "disallow_reauthentication": entry.disallow_reauthentication})
    return Response(data=data)


async def _write_entry(kind: str, update: Update, engine: AWSAuthEngine, request: Request) -> Response | None:
    await update(engine, _parse_entry_name(kind, request))
    return None


async def _delete_entry(kind: str, engine: AWSAuthEngine, request: Request) -> Response | None:
    with engine.view.transaction() as tx:
        remove_entry(tx, kind, _parse_entry_name(kind, request))
    await tx.commit()
    return None


def _parse_entry_name(kind: str, request: Request) -> str:
    """Return the entry name from the URL. A role tag may be in base64, because it is not URL-safe."""
    name: str = request.fields["name"]
    if kind == TAGS and not name.startswith("v1:"):
        try:
            return decode_base64(name).decode().strip()
        except (Base64Invalid, UnicodeError) as error:
            raise BadRequest("the role tag must be unmodified, optionally base64-encoded") from error
    return name


def _describe_tidy(settings: TidyConfig) -> dict[str, Any]:
    return {"safety_buffer": int(settings.safety_buffer), "disable_periodic_tidy": settings.disable_periodic_tidy}


async def _tidy_now(kind: str, engine: AWSAuthEngine, request: Request) -> Response | None:
    await _remove_expired(engine, kind, request.get("safety_buffer", SAFETY_BUFFER_SECONDS))
    return None


def declare_list_paths(kind: str, update: Update | None = None) -> tuple[Path, ...]:
    """Declare a list's paths under its current and deprecated names. `update` adds the entry named in the URL."""
    buffer = Duration("How long entries are retained after they expire.", default=SAFETY_BUFFER_SECONDS)
    default_config = TidyConfig() if kind == INSTANCES else TidyConfig(safety_buffer=TAG_SAFETY_BUFFER_SECONDS)
    description, paths = "instances that logged in" if kind == INSTANCES else "denied role tags", []
    title = "Identity access list" if kind == INSTANCES else "Role tag deny list"
    for name in (kind, _OLD_NAMES[kind]):
        is_old_name = name != kind
        paths += [
            Path(
                name, list=partial(_list_entries, kind), help=f"List {description}.", title=title, unlisted=is_old_name
            ),
            Path(
                f"{name}/{{name+}}",
                fields={
                    "name": Text(
                        "ID of the instance." if kind == INSTANCES else "The role tag, optionally base64-encoded."
                    )
                },
                read=partial(_read_entry, kind),
                update=None if update is None else partial(_write_entry, kind, update),
                delete=partial(_delete_entry, kind),
                help=f"Manage {description}.",
                title="Instance" if kind == INSTANCES else "Denied role tag",
            ),
            *TIDY[kind].paths(
                f"config/tidy/{name}",
                fields={
                    "safety_buffer": replace(buffer, default=default_config.safety_buffer),
                    "disable_periodic_tidy": Bool("Disable the periodic deletion of expired entries."),
                },
                describe=_describe_tidy,
                decide=lambda before, request: apply_request_fields(before or default_config, request),
                delete=TIDY[kind].delete,
                help="Configure the periodic deletion of expired entries.",
                title=f"Tidying of the {title.lower()}",
                unlisted=is_old_name,
            ),
            Path(
                f"tidy/{name}",
                fields={"safety_buffer": buffer},
                update=partial(_tidy_now, kind),
                help="Delete expired entries now.",
                title=f"Tidy the {title.lower()}",
                unlisted=is_old_name,
            ),
        ]
    return tuple(paths)
