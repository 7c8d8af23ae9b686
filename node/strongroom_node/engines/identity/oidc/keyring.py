"""Create, rotate and sign with named keys."""

from collections.abc import Iterator
from typing import Any, Final

import msgspec
import structlog
from joserfc.jwk import Key

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.oidc import jws
from strongroom_node.engines.identity.oidc.records import DAY_SECONDS, WILDCARD, NamedKey, SigningKey
from strongroom_node.engines.identity.oidc.store import DEFAULT, KEYS, ROTATION_INDEX
from strongroom_node.sdk.errors import BadRequest, RequestError

DEFAULT_ALGORITHM: Final = "RS256"
ROTATIONS_PER_RUN_MAX: Final = 64
"""Maximum number of keys that one call of `rotate_due_keys` rotates."""

_log = structlog.get_logger("identity")


class LoadedNamedKey:
    """A named key that is ready to sign, cached between requests."""

    __slots__ = ("_private_key", "record")

    def __init__(self, packed: bytes) -> None:
        self.record = KEYS.decode(packed)
        self._private_key: Key | None = None

    def sign(self, claims: dict[str, Any]) -> str:
        """Sign the claims as a JWT. Raise BadRequest if they exceed the size limit."""
        public = self.record.signing_key.public
        if self._private_key is None:
            self._private_key = jws.load_private_key(self.record.signing_key)
        if len(msgspec.json.encode(claims)) > jws.TOKEN_BYTES_MAX:
            raise BadRequest(f"the token would have more than {jws.TOKEN_BYTES_MAX} bytes")
        return jws.sign(self._private_key, public, claims)

    def iter_public_keys(self, now: int) -> Iterator[dict[str, str]]:
        """Yield the public keys to publish: the current key, the next key, and retired keys that have not expired."""
        yield self.record.signing_key.public
        yield self.record.next_key.public
        yield from (key.public for key in self.record.retired if key.expires_at > now)


def find_named_key(engine: IdentityEngine, name: str) -> LoadedNamedKey | None:
    """Return a named key, or None if it does not exist."""
    return engine.store.oidc.get_cached(KEYS.prefix + name, LoadedNamedKey)


def require_named_key(engine: IdentityEngine, name: str) -> LoadedNamedKey:
    """Return a named key. Raise BadRequest if it does not exist."""
    key = find_named_key(engine, name)
    if key is None:
        raise BadRequest(f'cannot find key "{name[:100]}"')
    return key


def get_unix_time(engine: IdentityEngine) -> int:
    """Return the current time in whole Unix seconds."""
    return int(engine.system.now())


async def sign(engine: IdentityEngine, key: LoadedNamedKey, claims: dict[str, Any]) -> str:
    """Sign the claims as a JWT. RSA signing runs off the event loop."""
    if key.record.algorithm.startswith("RS"):
        return await engine.system.run_blocking(key.sign, claims)
    return key.sign(claims)


async def generate_key_pairs(engine: IdentityEngine, algorithm: str, count: int) -> list[SigningKey]:
    """Generate key pairs. On a standby, raise NotActive before generating any."""
    with engine.store.oidc.transaction():
        pass
    return [await engine.system.run_long(jws.generate_key_pair, algorithm) for _ in range(count)]


async def ensure_default_key(engine: IdentityEngine, name: str) -> None:
    """Create the default key if `name` refers to it and it does not exist yet."""
    if name != DEFAULT or engine.store.oidc.get_modify_index(KEYS.prefix + DEFAULT):
        return
    signing_key, next_key = await generate_key_pairs(engine, DEFAULT_ALGORITHM, 2)
    with engine.store.oidc.transaction() as tx:
        if KEYS.get(tx, DEFAULT) is None:
            KEYS.put(tx, DEFAULT, None, build_default_key(signing_key, next_key, get_unix_time(engine)))
    await tx.commit()


def build_default_key(signing_key: SigningKey, next_key: SigningKey, now: int) -> NamedKey:
    """Build the default key with its initial settings."""
    return NamedKey(
        algorithm=DEFAULT_ALGORITHM,
        allowed_client_ids=(WILDCARD,),
        rotation_period=DAY_SECONDS,
        verification_ttl=DAY_SECONDS,
        signing_key=signing_key,
        next_key=next_key,
        rotated_at=now,
    )


def build_rotated_key(key: NamedKey, new_key_pair: SigningKey, now: int, verification_ttl: int) -> NamedKey:
    """Return the key after a rotation: the next pair signs, and the old public key expires after `verification_ttl`."""
    retired_key = SigningKey(public=key.signing_key.public, expires_at=now + verification_ttl)
    unexpired_keys = tuple(old_key for old_key in key.retired if old_key.expires_at > now)
    return msgspec.structs.replace(
        key, signing_key=key.next_key, next_key=new_key_pair, retired=(*unexpired_keys, retired_key), rotated_at=now
    )


async def rotate_key(
    engine: IdentityEngine, name: str, verification_ttl: int | None = None, *, if_due: bool = False
) -> None:
    """Rotate a key now. Raise BadRequest if it does not exist."""
    current_key = KEYS.get(engine.store.oidc, name)
    if current_key is None:
        raise BadRequest(f'no named key found at "{name[:100]}"')
    (new_key_pair,) = await generate_key_pairs(engine, current_key.algorithm, 1)
    now = get_unix_time(engine)
    with engine.store.oidc.transaction() as tx:
        current_key = KEYS.get(tx, name)
        if (
            current_key is not None
            and current_key.algorithm == new_key_pair.public["alg"]
            and not (if_due and current_key.next_rotation_time > now)
        ):
            ttl = current_key.verification_ttl if verification_ttl is None else verification_ttl
            KEYS.put(tx, name, current_key, build_rotated_key(current_key, new_key_pair, now, ttl))
    await tx.commit()


async def rotate_due_keys(engine: IdentityEngine) -> None:
    """Rotate each key that is due, once."""
    now = get_unix_time(engine)
    for entry in engine.store.oidc.walk(ROTATION_INDEX, limit=ROTATIONS_PER_RUN_MAX):
        due_hex, _, name = entry.partition("/")
        if int(due_hex, 16) > now:
            return
        try:
            await rotate_key(engine, name, if_due=True)
        except RequestError as error:  # one failure must not block the other keys
            _log.error("signing key not rotated", key=name, error=type(error).__name__)
