"""`oidc/key`: the named signing keys."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.oidc import keyring
from strongroom_node.engines.identity.oidc.jws import ALGORITHMS
from strongroom_node.engines.identity.oidc.keyring import DEFAULT_ALGORITHM, get_unix_time
from strongroom_node.engines.identity.oidc.records import DAY_SECONDS, WILDCARD, NamedKey, SigningKey
from strongroom_node.engines.identity.oidc.store import (
    DEFAULT,
    KEYS,
    RECORD_OPTIONS,
    ReferencedRecords,
    cache_referrers,
    check_and_index_key,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, StringList, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_SETTINGS: Final = ("algorithm", "allowed_client_ids", "rotation_period", "verification_ttl")
ROTATION_SECONDS_MIN: Final = 60
VERIFICATION_TTL_FACTOR_MAX: Final = 10
"""Maximum `verification_ttl` as a multiple of `rotation_period`. This bounds the number of published retired keys."""

_DEFAULTS: Final = keyring.build_default_key(SigningKey(public={}), SigningKey(public={}), 0)
_KEYS_WITH_DEFAULT: Final = ReferencedRecords(
    KEYS.prefix, NamedKey, built_in={DEFAULT: _DEFAULTS}, on_change=check_and_index_key, **RECORD_OPTIONS
)
"""The keys as the API presents them: the default key appears even before it is generated."""


def _resolve_settings(request: Request, before: NamedKey | None) -> dict[str, Any]:
    """Return the key's settings after this write. Raise BadRequest if they are invalid."""
    current_settings = before or _DEFAULTS
    new_settings: dict[str, Any] = {
        "algorithm": request.fields.get("algorithm", current_settings.algorithm),
        "allowed_client_ids": tuple(
            request.fields.get("allowed_client_ids", before.allowed_client_ids if before else ())
        ),
        "rotation_period": int(request.fields.get("rotation_period", current_settings.rotation_period)),
        "verification_ttl": int(request.fields.get("verification_ttl", current_settings.verification_ttl)),
    }
    if new_settings["algorithm"] not in ALGORITHMS:
        raise BadRequest(f'unknown signing algorithm "{new_settings["algorithm"][:32]}"')
    if new_settings["rotation_period"] < ROTATION_SECONDS_MIN:
        raise BadRequest("rotation_period must be at least one minute")
    if new_settings["verification_ttl"] > VERIFICATION_TTL_FACTOR_MAX * new_settings["rotation_period"]:
        raise BadRequest(f"verification_ttl cannot be longer than {VERIFICATION_TTL_FACTOR_MAX}x rotation_period")
    return new_settings


async def write(engine: IdentityEngine, request: Request) -> Response | None:
    """Create a key or update its settings. Changing the algorithm replaces the key pairs immediately."""
    name = request.fields["name"]
    await keyring.ensure_default_key(engine, name)
    before = KEYS.get(engine.store.oidc, name)
    settings_after_write = _resolve_settings(request, before)
    if before is not None and settings_after_write["verification_ttl"] < before.verification_ttl:
        await cache_referrers(engine.store.oidc)
    needs_key_pairs = before is None or before.algorithm != settings_after_write["algorithm"]
    new_key_pairs = (
        await keyring.generate_key_pairs(engine, settings_after_write["algorithm"], 2) if needs_key_pairs else []
    )
    now = get_unix_time(engine)
    with engine.store.oidc.transaction() as tx:
        before = KEYS.get(tx, name)
        settings_after_write = _resolve_settings(request, before)
        if new_key_pairs:
            retired = (
                ()
                if before is None
                else keyring.build_rotated_key(before, new_key_pairs[1], now, before.verification_ttl).retired
            )
            after = NamedKey(
                signing_key=new_key_pairs[0],
                next_key=new_key_pairs[1],
                retired=retired,
                rotated_at=now,
                **settings_after_write,
            )
        elif before is None:
            raise BadRequest(f'key "{name}" was deleted concurrently')
        else:
            after = msgspec.structs.replace(before, **settings_after_write)
        if after.algorithm != after.signing_key.public["alg"]:
            raise BadRequest(f'the algorithm of key "{name}" was changed concurrently')
        KEYS.put(tx, name, before, after)
    await tx.commit()
    return None


def _describe_key(key: NamedKey) -> dict[str, Any]:
    """Return a key's settings, without any private key."""
    return {field_name: getattr(key, field_name) for field_name in _SETTINGS}


async def rotate(engine: IdentityEngine, request: Request) -> Response | None:
    """Rotate a key, so that its next key pair signs from now on."""
    ttl = request.fields.get("verification_ttl")
    name = request.fields["name"]
    await keyring.ensure_default_key(engine, name)
    await keyring.rotate_key(engine, name, None if ttl is None else int(ttl))
    return None


_NAME: Final = Text("Name of the key.")

PATHS = (
    *_KEYS_WITH_DEFAULT.paths(
        "oidc/key/{name}",
        fields={
            "name": _NAME,
            "algorithm": Text("Signing algorithm.", default=DEFAULT_ALGORITHM, choices=ALGORITHMS),
            "allowed_client_ids": StringList(
                f"IDs of clients that may use the key; {WILDCARD} for all, none if empty."
            ),
            "rotation_period": Duration("Time between automatic rotations.", default=DAY_SECONDS),
            "verification_ttl": Duration(
                "How long a public key stays published after a rotation.", default=DAY_SECONDS
            ),
        },
        describe=_describe_key,
        write=write,
        help="Create, read and delete signing keys.",
        list_help="List the names of signing keys.",
        title="OIDC key",
        columns=("algorithm", "rotation_period"),
    ),
    Path(
        "oidc/key/{name}/rotate",
        fields={
            "name": _NAME,
            "verification_ttl": Duration("How long the previous public key stays published, for this rotation only."),
        },
        update=rotate,
        help="Rotate a signing key.",
    ),
)
