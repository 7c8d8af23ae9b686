"""Vault's single-CA paths, which generate, import, publish and delete the key of the default issuer."""

from typing import Final

from cryptography.hazmat.primitives.asymmetric import ec

from strongroom_node.engines.ssh import keypair
from strongroom_node.engines.ssh.certificate import SIGNATURE_ALGORITHM_DEFAULT, select_signature_scheme
from strongroom_node.engines.ssh.engine import SSHEngine
from strongroom_node.engines.ssh.issuer_store import (
    DEFAULT_ISSUER,
    OTHER_ISSUERS,
    Issuer,
    StoredCA,
    build_stored_ca,
    check_issuer_limit,
    find_issuer_with_key,
    get_default_issuer,
    put_default_issuer,
    require_same_external_key_ref,
)
from strongroom_node.engines.ssh.keypair import PrivateKey
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.fields import Bool, Field, Ignored, Int, Text, Unsupported
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

RSA_BITS_DEFAULT: Final = 4096
_ALREADY_CONFIGURED: Final = "keys are already configured; delete them before reconfiguring"
_NOT_CONFIGURED: Final = "keys haven't been configured yet"  # Terraform compares the whole text


def require_ca(engine: SSHEngine) -> Issuer:
    """Return the mount's default issuer. Raise BadRequest if none is configured."""
    ca = get_default_issuer(engine.view)
    if ca is None:
        raise BadRequest(_NOT_CONFIGURED)
    return ca


def _require_unconfigured(source: StorageView | Transaction) -> None:
    if get_default_issuer(source) is not None:
        raise BadRequest(_ALREADY_CONFIGURED)


def _should_generate_key(request: Request) -> bool:
    """Return whether the request is for a generated key pair. Raise BadRequest if it also has keys to import."""
    has_keys = bool(request.get("private_key") or request.get("public_key"))
    if request.get("external_key_ref"):
        if has_keys or request.get("generate_signing_key") or request.has("key_type") or request.get("key_bits"):
            raise BadRequest("external_key_ref cannot be combined with the fields that generate or import a key")
        return False
    is_generated = bool(request.get("generate_signing_key", not has_keys))
    if is_generated and has_keys:
        raise BadRequest("public_key and private_key must not be set when generate_signing_key is set to true")
    return is_generated


async def create_stored_ca(engine: SSHEngine, request: Request) -> StoredCA:
    """Build an issuer record from a request's `KEY_FIELDS`: generate or import a key, or refer to an external key."""
    private_text, public_text = str(request.get("private_key", "")), str(request.get("public_key", ""))
    if _should_generate_key(request):
        key_spec = keypair.parse_key_spec(request.get("key_type"), request.get("key_bits"), RSA_BITS_DEFAULT)
        private = await engine.system.run_long(key_spec.generate_key)
    elif reference := request.get("external_key_ref"):
        return await _build_ca_with_external_key(engine, reference)
    else:
        private = await engine.system.run_blocking(import_key_pair, private_text, public_text)
    return build_stored_ca(private, public_text)


async def _build_ca_with_external_key(engine: SSHEngine, reference: str) -> StoredCA:
    """Build the record of an issuer with an external key."""
    public = await engine.system.external_keys.fetch_public_key(reference)
    is_curve_supported = not isinstance(public, ec.EllipticCurvePublicKey) or public.curve.name in keypair.CURVE_NAMES
    if not isinstance(public, keypair.PublicKey) or not is_curve_supported:
        raise BadRequest("an SSH CA needs an RSA, Ed25519 or NIST ECDSA key")
    return StoredCA(private=b"", public=keypair.encode_public_key(public) + "\n", external_key_ref=reference)


async def list_external_key_warnings(engine: SSHEngine, stored: StoredCA) -> list[str]:
    """Return a warning if an external key fails a test signature, before hosts are configured to trust that key."""
    if not stored.external_key_ref:
        return []
    public = keypair.parse_public_key(stored.public_without_comment)
    scheme = select_signature_scheme(public, SIGNATURE_ALGORITHM_DEFAULT)
    try:
        await engine.system.external_keys.sign(stored.external_key_ref, public, b"test signature", scheme)
    except RequestError as error:
        return [f"The key failed a test signature, so signing certificates may fail too: {error}"]
    return []


async def configure_ca(engine: SSHEngine, request: Request) -> Response | None:
    """Generate or import the default issuer, if there is none."""
    is_generated = _should_generate_key(request)
    _require_unconfigured(engine.view)
    stored = await create_stored_ca(engine, request)
    warnings = await list_external_key_warnings(engine, stored)
    with engine.view.transaction() as tx:
        _require_unconfigured(tx)
        if existing := find_issuer_with_key(tx, stored):
            require_same_external_key_ref(existing.stored, stored)
            stored = existing.stored  # roles may refer to its name or ID
        else:
            check_issuer_limit(tx)
        put_default_issuer(tx, stored)
    await tx.commit()
    is_explicit_import = request.has("generate_signing_key") and not is_generated  # Vault returns 204 only here
    if is_explicit_import and not warnings:
        return None
    return Response(data={"public_key": stored.public}, warnings=warnings)


async def delete_ca(engine: SSHEngine, request: Request) -> Response | None:
    """Delete the default issuer. OpenBao deletes all issuers here, so the response says if some remain."""
    await DEFAULT_ISSUER.delete(engine, request)
    if not (remaining := engine.view.count(OTHER_ISSUERS.prefix)):
        return None
    response = Response()
    response.warn(f"{remaining} other issuers remain; delete them through issuer/:issuer_ref")
    return response


def import_key_pair(private_text: str, public_text: str) -> PrivateKey:
    """Parse an imported key pair, check that its keys match, and return the private key. Raises BadRequest."""
    for name, text in (("public_key", public_text), ("private_key", private_text)):
        if not text:
            raise BadRequest(f"missing {name}")
    private, public = keypair.parse_private_key(private_text), keypair.parse_public_key(public_text)
    if keypair.encode_public_key(private.public_key()) != keypair.encode_public_key(public):
        raise BadRequest("private_key does not match public_key")
    return private


async def read_ca(engine: SSHEngine, _request: Request) -> Response | None:
    """Return the CA's public key."""
    return Response(data={"public_key": require_ca(engine).stored.public})


async def read_public_key_file(engine: SSHEngine, _request: Request) -> Response | None:
    """Return the CA's public key as a file for `TrustedUserCAKeys`. No token is required."""
    return encode_public_key_file(require_ca(engine).stored)


def encode_public_key_file(stored: StoredCA) -> Response:
    """Return an issuer's public key as one line of plain text."""
    # Only the first line of an imported key is validated, and sshd would trust the key on every line.
    line = stored.public.splitlines()[0]
    return Response(raw=EncodedResponse(200, line.strip().encode() + b"\n", "text/plain"))


async def reject_dynamic_key_tidy(_engine: SSHEngine, _request: Request) -> Response | None:
    """Explain that there are no dynamic keys to tidy."""
    raise BadRequest(
        "dynamic SSH keys are not supported, so there are none to tidy; use a role with key_type=ca or otp"
    )


_UNSUPPORTED_MANAGED_KEY_FIELD: Final = Unsupported("Managed keys are not supported; use external_key_ref.")
_UNSUPPORTED_SNAPSHOT_FIELD: Final = Unsupported(
    "Single records cannot be read from a snapshot; restore the whole snapshot.", query=True
)

KEY_FIELDS: Final[dict[str, Field]] = {
    "generate_signing_key": Bool(
        "Whether to generate the key pair; otherwise provide both keys.",
        checked_unless=("private_key", "public_key", "external_key_ref"),
    ),
    "key_type": Text(
        "Type of the generated key: ssh-rsa, ec or ed25519.", default="ssh-rsa", options=("ssh-rsa", "ec", "ed25519")
    ),
    "key_bits": Int("Key size in bits; 0 for the key type's default.", default=0),
    "private_key": Text("The private key in PEM.", secret=True, syntax="file"),
    "public_key": Text("The public key in OpenSSH format.", syntax="file"),
    "external_key_ref": Text(
        "Reference to a signing key in an HSM or KMS, as CONFIG:KEY (see sys/external-keys/configs).",
        alias_of=("managed_key_name", "managed_key_id"),
    ),
    "managed_key_id": _UNSUPPORTED_MANAGED_KEY_FIELD,
    "managed_key_name": _UNSUPPORTED_MANAGED_KEY_FIELD,
}

PATHS = (
    *DEFAULT_ISSUER.paths(
        "config/ca",
        watchable=True,
        fields={
            **KEY_FIELDS,
            "issuer_name": Ignored("set the name at issuer/default, or use issuers/import"),
            "read_snapshot_id": _UNSUPPORTED_SNAPSHOT_FIELD,
            "recover_snapshot_id": _UNSUPPORTED_SNAPSHOT_FIELD,
        },
        read=read_ca,
        write=configure_ca,
        delete=delete_ca,
        help="Configure the CA key pair, which is the default issuer.",
        title="CA key",
    ),
    Path(
        "public_key",
        read=read_public_key_file,
        unauthenticated=True,
        locate_record=DEFAULT_ISSUER.locate,
        help="Read the CA's public key.",
    ),
    Path(
        "tidy/dynamic-keys",
        delete=reject_dynamic_key_tidy,
        help="Not supported: dynamic keys are obsolete.",
        ui_hidden=True,
    ),
)
