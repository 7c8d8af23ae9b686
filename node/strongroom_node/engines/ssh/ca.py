"""The mount's SSH CA: generate or import its key, publish the public key, and delete it."""

from typing import Final, cast

import msgspec
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from strongroom_node.engines.ssh import keypair
from strongroom_node.engines.ssh.engine import SSHEngine
from strongroom_node.engines.ssh.keypair import PrivateKey
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Int, Text, Unsupported
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response

RSA_BITS_DEFAULT: Final = 4096
_ALREADY_CONFIGURED: Final = "keys are already configured; delete them before reconfiguring"
_MISSING: Final = "keys haven't been configured yet"  # Terraform compares the whole text


class StoredCA(msgspec.Struct, frozen=True, kw_only=True):
    """The stored CA: the private key in PKCS#8, and the OpenSSH public key, as written if it was imported."""

    private: bytes
    public: str

    def __repr__(self) -> str:
        """Omit the private key."""
        return f"<Stored CA {self.public.strip()}>"


CA: Final = Records("authority", StoredCA)


class LoadedCA:
    """The loaded CA key, cached between requests."""

    __slots__ = ("is_slow", "private", "public")

    def __init__(self, packed: bytes) -> None:
        stored = CA.decode(packed)
        self.public = stored.public
        self.private = cast(
            "PrivateKey", serialization.load_der_private_key(stored.private, None, unsafe_skip_rsa_key_validation=True)
        )
        self.is_slow = isinstance(self.private, rsa.RSAPrivateKey)


def require_ca(engine: SSHEngine) -> LoadedCA:
    """Return the mount's CA. Raise BadRequest if none is configured."""
    ca = engine.view.get_checked(CA.prefix, LoadedCA)
    if ca is None:
        raise BadRequest(_MISSING)
    return ca


async def configure(engine: SSHEngine, request: Request) -> Response | None:
    """Generate or import the CA's key pair."""
    private_text, public_text = str(request.get("private_key", "")), str(request.get("public_key", ""))
    is_generated = bool(request.get("generate_signing_key", not (private_text or public_text)))
    if is_generated and (private_text or public_text):
        raise BadRequest("public_key and private_key must not be set when generate_signing_key is set to true")
    if engine.view.index_of(CA.prefix):
        raise BadRequest(_ALREADY_CONFIGURED)
    if is_generated:
        key_spec = keypair.parse_key_spec(request.get("key_type"), request.get("key_bits"), RSA_BITS_DEFAULT)
        private = await engine.system.run_long(key_spec.generate_key)
    else:
        private = await engine.system.run_blocking(import_key_pair, private_text, public_text)
    stored = build_stored_ca(private, public_text)

    def require_unconfigured(before: StoredCA | None, _request: Request) -> StoredCA:
        if before is not None:
            raise BadRequest(_ALREADY_CONFIGURED)
        return stored

    await CA.change(engine, request, require_unconfigured)
    is_explicit_import = request.has("generate_signing_key") and not is_generated  # only this is a 204 in Vault
    return None if is_explicit_import else Response(data={"public_key": stored.public})


def build_stored_ca(private: PrivateKey, public_text: str) -> StoredCA:
    """Build the record of a CA. `public_text` is the public key as it was imported, or empty for a generated key."""
    return StoredCA(
        private=private.private_bytes(
            serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ),
        public=public_text or keypair.encode_public_key(private.public_key()) + "\n",
    )


def import_key_pair(private_text: str, public_text: str) -> PrivateKey:
    """Parse an imported key pair, check that its keys match, and return the private key. Raises BadRequest."""
    for name, text in (("public_key", public_text), ("private_key", private_text)):
        if not text:
            raise BadRequest(f"missing {name}")
    private, public = keypair.parse_private_key(private_text), keypair.parse_public_key(public_text)
    if keypair.encode_public_key(private.public_key()) != keypair.encode_public_key(public):
        raise BadRequest("private_key does not match public_key")
    return private


async def read(engine: SSHEngine, _request: Request) -> Response | None:
    """Return the CA's public key."""
    return Response(data={"public_key": require_ca(engine).public})


async def read_public_key_file(engine: SSHEngine, _request: Request) -> Response | None:
    """Return the CA's public key as a file for `TrustedUserCAKeys`. No token is required."""
    line = require_ca(engine).public.splitlines()[0]  # only the first line was checked, and sshd would trust them all
    return Response(raw=EncodedResponse(200, line.strip().encode() + b"\n", "text/plain"))


async def reject_dynamic_key_tidy(_engine: SSHEngine, _request: Request) -> Response | None:
    """Explain that there are no dynamic keys to tidy."""
    raise BadRequest(
        "dynamic SSH keys are not supported, so there are none to tidy; use a role with key_type=ca or otp"
    )


_MANAGED_KEY: Final = Unsupported("Managed keys are not supported; generate or import the CA key.")
_SNAPSHOT: Final = Unsupported("Single records cannot be read from a snapshot; restore the whole snapshot.", query=True)

PATHS = (
    *CA.paths(
        "config/ca",
        watchable=True,
        fields={
            "generate_signing_key": Bool("Whether to generate the key pair; otherwise provide both keys."),
            "key_type": Text("Type of the generated key: ssh-rsa, ec or ed25519.", default="ssh-rsa"),
            "key_bits": Int("Key size in bits; 0 for the key type's default.", default=0),
            "private_key": Text("The private key in PEM.", secret=True),
            "public_key": Text("The public key in OpenSSH format."),
            "managed_key_id": _MANAGED_KEY,
            "managed_key_name": _MANAGED_KEY,
            "read_snapshot_id": _SNAPSHOT,
            "recover_snapshot_id": _SNAPSHOT,
        },
        read=read,
        write=configure,
        delete=CA.delete,
        help="Configure the CA key pair.",
    ),
    Path(
        "public_key",
        read=read_public_key_file,
        unauthenticated=True,
        record=CA.locate,
        help="Read the CA's public key.",
    ),
    Path("tidy/dynamic-keys", delete=reject_dynamic_key_tidy, help="Not supported: dynamic keys are obsolete."),
)
