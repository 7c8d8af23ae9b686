"""Key wrapping (BYOK): the mount's wrapping key, and keys encrypted for this or another mount.

A wrapped key is an ephemeral AES-256 key encrypted with RSA-OAEP, followed by the target key wrapped with the ephemeral
key (AES-KWP, RFC 5649). The target key is raw bytes for ciphers and HMAC, and PKCS#8 for other types.
"""

from typing import Final, cast

from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

from strongroom_node.engines.transit import responses, versions
from strongroom_node.engines.transit.crypto.asymmetric import (
    SEED_BYTES,
    PrivateKey,
    RSAVersion,
    encode_public_der,
    format_public_key,
)
from strongroom_node.engines.transit.crypto.material import VersionRecord
from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.engines.transit.export import select_versions
from strongroom_node.engines.transit.key_types import (
    HMAC_KEY_BYTES_MAX,
    HMAC_KEY_BYTES_MIN,
    KEY_TYPES,
    KeyFamily,
    KeyType,
)
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, load_public_key
from strongroom_node.sdk.crypto.keys import check_key_algorithm, load_private_key, validate_private_key
from strongroom_node.sdk.crypto.mldsa import MLDSAPublicKey, get_parameter_set
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Text
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_bytes

WRAPPING_KEY: Final = "wrapping-key"
WRAPPING_KEY_TYPE: Final = KEY_TYPES["rsa-4096"]
EPHEMERAL_KEY_BYTES: Final = 32
WRAPPED_BYTES_MAX: Final = 16 << 10
"""Maximum size of a wrapped key. An RSA-4096 key in PKCS#8 is 2.4 KiB."""

PUBLIC_KEY_PEM_BYTES_MAX: Final = 8192
"""Maximum size of a PEM public key. An ML-DSA-87 public key is 3.6 KiB."""

RSA_EXPONENT_MAX: Final = (1 << 31) - 1
"""Maximum public exponent, as in Go. An exponent as long as the modulus makes verifying as slow as signing."""

_OAEP_HASHES: Final[dict[str, hashes.HashAlgorithm]] = {
    "SHA1": hashes.SHA1(),  # noqa: S303  -- some HSMs support nothing else, and SHA-1 is sufficient for OAEP
    "SHA224": hashes.SHA224(),
    "SHA256": hashes.SHA256(),
    "SHA384": hashes.SHA384(),
    "SHA512": hashes.SHA512(),
}


def parse_oaep_hash(name: str) -> hashes.HashAlgorithm:
    """Return the OAEP hash with this name. Raises BadRequest."""
    algorithm = _OAEP_HASHES.get(name.upper())
    if algorithm is None:
        raise BadRequest(f"unknown hash function: {name[:32]}")
    return algorithm


def build_oaep_padding(algorithm: hashes.HashAlgorithm) -> padding.OAEP:
    """Return OAEP padding that uses the same hash for the label and for MGF1."""
    return padding.OAEP(padding.MGF1(algorithm), algorithm, None)


def wrap_key(wrapping_key: rsa.RSAPublicKey, secret: bytes, algorithm: hashes.HashAlgorithm) -> bytes:
    """Wrap a key for the holder of an RSA private key."""
    ephemeral = random_bytes(EPHEMERAL_KEY_BYTES)
    return wrapping_key.encrypt(ephemeral, build_oaep_padding(algorithm)) + keywrap.aes_key_wrap_with_padding(
        ephemeral, secret
    )


def unwrap_key(wrapping_key: RSAVersion, blob: bytes, algorithm: hashes.HashAlgorithm) -> bytes:
    """Unwrap a key, in about 3 ms. Raises BadRequest."""
    size = wrapping_key.key_type.bits // 8
    if not size < len(blob) <= WRAPPED_BYTES_MAX:
        raise BadRequest("provided ciphertext is too short" if len(blob) <= size else "provided ciphertext is too long")
    try:
        ephemeral = cast("rsa.RSAPrivateKey", wrapping_key.require_private_key()).decrypt(
            blob[:size], build_oaep_padding(algorithm)
        )
    except ValueError:
        raise BadRequest(
            "failed to decrypt the ephemeral key: the wrong wrapping key or hash_function was used"
        ) from None
    if len(ephemeral) != EPHEMERAL_KEY_BYTES:
        raise BadRequest("expected ephemeral AES key to be 256-bit")
    try:
        return keywrap.aes_key_unwrap_with_padding(ephemeral, blob[size:])
    except keywrap.InvalidUnwrap, ValueError:
        raise BadRequest("the key cannot be unwrapped") from None


# --- key material


def encode_key_material(stored: VersionRecord) -> bytes:
    """Encode a version's key for wrapping. Raise BadRequest if the version has no private key."""
    if not stored.secret:
        raise BadRequest("a version of the key does not have a private part")
    if KEY_TYPES[stored.type].family is not KeyFamily.ED25519:
        return stored.secret
    return ed25519.Ed25519PrivateKey.from_private_bytes(stored.secret[:SEED_BYTES]).private_bytes(
        serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def parse_key_material(key_type: KeyType, secret: bytes) -> VersionRecord:
    """Build a version record from unwrapped key material. Raise BadRequest if it is not a valid key of this type."""
    if key_type.family in {KeyFamily.AEAD, KeyFamily.HMAC}:
        is_size_valid = (
            HMAC_KEY_BYTES_MIN <= len(secret) <= HMAC_KEY_BYTES_MAX
            if key_type.family is KeyFamily.HMAC
            else len(secret) == key_type.key_bytes
        )
        if not is_size_valid:
            raise BadRequest(f"error importing key: invalid key size {len(secret)} bytes for key type {key_type.name}")
        return versions.build_symmetric_record(key_type, secret)
    try:
        check_key_algorithm(secret)
    except ValueError:
        raise BadRequest(
            f"error importing key: invalid key type: expected {key_type.name}, got a different type"
        ) from None
    try:
        private = cast("PrivateKey", load_private_key(secret))
    except PARSE_ERRORS:
        raise BadRequest("error importing key: error parsing asymmetric key: not an unencrypted PKCS#8 key") from None
    check_key_type(key_type, private.public_key())
    if isinstance(private, ed25519.Ed25519PrivateKey):
        return versions.build_ed25519_record_with_hmac_key(private)
    try:
        validate_private_key(private)
    except ValueError as error:
        raise BadRequest(f"error importing key: {error}") from None
    return versions.build_private_key_record(key_type, private)


def parse_public_key(key_type: KeyType, text: str) -> VersionRecord:
    """Build a public-only version record from a PEM public key. Raises BadRequest."""
    if not key_type.signs:
        raise BadRequest("provided type does not support public_key import")
    if len(text) > PUBLIC_KEY_PEM_BYTES_MAX:
        raise BadRequest(f"the public key is larger than {PUBLIC_KEY_PEM_BYTES_MAX} bytes")
    try:
        public = load_public_key(text)
    except PARSE_ERRORS:
        raise BadRequest("error importing key: error parsing public key: not a public key in PEM") from None
    check_key_type(key_type, public)
    return versions.build_public_key_record(key_type, encode_public_der(cast("rsa.RSAPublicKey", public)))


def check_key_type(key_type: KeyType, public: object) -> None:
    """Raise BadRequest unless a public key is of this type."""
    if isinstance(public, ed25519.Ed25519PublicKey):
        actual_type = "ed25519"
    elif isinstance(public, MLDSAPublicKey):
        actual_type = f"mldsa-{get_parameter_set(public)}"
    elif isinstance(public, rsa.RSAPublicKey):
        actual_type = f"rsa-{public.key_size}"
        if not 3 <= public.public_numbers().e <= RSA_EXPONENT_MAX:
            raise BadRequest("error importing key: the public exponent of the RSA key is too small or too large")
    elif isinstance(public, ec.EllipticCurvePublicKey):
        actual_type = next(
            (k.name for k in KEY_TYPES.values() if k.curve and k.curve.name == public.curve.name), "ecdsa"
        )
    else:
        actual_type = "another"
    if actual_type != key_type.name:
        raise BadRequest(f"error importing key: invalid key type: expected {key_type.name}, got {actual_type}")


# --- paths


def get_wrapping_key(engine: TransitEngine) -> RSAVersion | None:
    """Return the mount's wrapping key, or None if it has not been generated yet."""
    return cast("RSAVersion | None", engine.view.get_cached(WRAPPING_KEY, versions.load_version))


async def read_wrapping_key(engine: TransitEngine, _request: Request) -> Response | None:
    """Return the mount's public wrapping key, generating the key on the first request."""
    version = get_wrapping_key(engine)
    if version is None:
        engine.require_active()
        stored = await engine.generate_key_material(WRAPPING_KEY_TYPE)
        with engine.view.transaction() as tx:
            packed = tx.get(WRAPPING_KEY) or versions.encode(stored)
            tx.put(WRAPPING_KEY, packed)
        await tx.commit()
        stored = versions.decode(packed)
    else:
        stored = version.stored
    return Response(data={"public_key": format_public_key(stored)})


async def export_wrapped(engine: TransitEngine, request: Request) -> Response | None:
    """Export versions of the source key, wrapped for the destination key."""
    fields, algorithm = request.fields, parse_oaep_hash(request.get("hash"))
    destination_key = engine.require_usable_key(fields["destination"], "no such destination key to export to")
    key = engine.require_usable_key(fields["source"], "no such source key for export")
    if destination_key.key_type.family is not KeyFamily.RSA:
        raise BadRequest(f"key wrapping is not supported for key type {destination_key.type}")
    if not key.exportable or key.key_type.is_external:
        raise BadRequest("key is not exportable")
    public = cast(
        "rsa.RSAPublicKey",
        cast("RSAVersion", engine.get_version(destination_key, destination_key.latest_version)).get_public_key(),
    )
    version_numbers = select_versions(key, cast("str | None", fields.get("version")))
    secrets = [
        (version_number, encode_key_material(engine.read_version_record(key, version_number)))
        for version_number in version_numbers
    ]
    wrapped = await engine.system.run_blocking(_wrap_versions, public, secrets, algorithm)
    return Response(data={"name": fields["source"], "type": key.type, "keys": wrapped})


def _wrap_versions(
    wrapping_key: rsa.RSAPublicKey, secrets: list[tuple[int, bytes]], algorithm: hashes.HashAlgorithm
) -> dict[str, str]:
    return {
        str(version_number): encode_base64(wrap_key(wrapping_key, secret, algorithm))
        for version_number, secret in secrets
    }


_BYOK_FIELDS: Final[dict[str, Field]] = {
    "destination": Text("Name of the RSA key that wraps the exported key.", values_from="keys"),
    "source": Text("Name of the key to export.", values_from="keys"),
    "hash": Text(
        "OAEP hash used for wrapping: SHA1, SHA224, SHA256, SHA384 or SHA512.",
        default="SHA256",
        query=True,
        options=("SHA1", "SHA224", "SHA256", "SHA384", "SHA512"),
    ),
}

PATHS = (
    Path(
        "wrapping_key",
        read=read_wrapping_key,
        where=Where.ACTIVE,
        response_fields=responses.WRAPPING_KEY,
        side_effects=True,
        read_exposure=Exposure.NOTHING,
        help="Read the public key for wrapping keys to import.",
        title="Read the wrapping key",
    ),
    Path(
        "byok-export/{destination}/{source}",
        fields=_BYOK_FIELDS,
        read=export_wrapped,
        response_fields=responses.EXPORT,
        read_exposure=Exposure.STATIC_SECRET,
        help="Export a key, wrapped with the destination key.",
        title="Export a wrapped key",
        ui_shown_if=({"exportable": True, "soft_deleted": False},),
    ),
    Path(
        "byok-export/{destination}/{source}/{version}",
        fields={**_BYOK_FIELDS, "version": Text("Version number, or `latest`.")},
        read=export_wrapped,
        response_fields=responses.EXPORT,
        read_exposure=Exposure.STATIC_SECRET,
        help="Export one version of a key, wrapped with the destination key.",
    ),
)
