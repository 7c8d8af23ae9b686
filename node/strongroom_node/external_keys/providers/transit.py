"""The `transit` provider: keys in the transit engine of Strongroom, Vault or OpenBao."""

import re
import ssl
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import quote

from cryptography.hazmat.primitives.asymmetric import ed25519, mldsa

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_client.common.urls import is_https
from strongroom_node.external_keys.provider import Provider, ProviderContext, Settings
from strongroom_node.external_keys.signatures import SigningInput, load_der_public_key
from strongroom_node.sdk.concurrency.throttling import retry_throttled
from strongroom_node.sdk.crypto.certificates import load_certificate, parse_pem_blocks, trust_certificates
from strongroom_node.sdk.errors import (
    BadRequest,
    ObjectUnusable,
    RequestError,
    SystemThrottled,
    Unavailable,
    UpstreamFailed,
)
from strongroom_node.sdk.external_keys import ExternalPublicKey
from strongroom_node.sdk.fields import Bool, Int, Text
from strongroom_node.sdk.internal.unused_certificates import reject_certificates_without_tls
from strongroom_node.sdk.names.validation import is_name
from strongroom_node.sdk.parsing.encoding import decode_base64, encode_base64
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.web import WebClient, parse_base_url
from strongroom_node.seals.transit.client import (
    TransitClient,
    TransitNotFound,
    TransitOperationFailed,
    TransitRequestRejected,
    TransitThrottled,
)
from strongroom_node.seals.transit.settings import TransitSettings
from strongroom_storage.seal.errors import SealRefused

RESPONSE_BYTES_MAX: Final = 2 << 20
"""Maximum response size. It suffices for a 1 MiB plaintext in base64, or a key with hundreds of versions."""

_RAW_KEY_TYPES: Final[dict[str, Callable[[bytes], ExternalPublicKey]]] = {
    "ed25519": ed25519.Ed25519PublicKey.from_public_bytes,
    "mldsa-44": mldsa.MLDSA44PublicKey.from_public_bytes,
    "mldsa-65": mldsa.MLDSA65PublicKey.from_public_bytes,
    "mldsa-87": mldsa.MLDSA87PublicKey.from_public_bytes,
}
_KEY_STATE_PATTERN: Final = re.compile(
    r"key not found|soft.deleted|too old|minimum encryption (?:key )?version|not contain a private"
)
"""Matches the errors about the key or its configured version. They have the same statuses as invalid input."""
_INPUT_PATTERN: Final = re.compile(
    r"rsa|ecdsa|ed25519|ml-?dsa|cipher|salt|hash|digest|nonce|padding|deriv|support"
    r"|too (?:long|large|short)|key version",
    re.IGNORECASE,
)
"""Matches the errors about the input that have status 500."""
_INVALID_RESPONSE: Final = "the response is not a valid transit response"


class TransitKeyClient:
    """Calls one transit mount over pooled connections. It does not renew its token."""

    def __init__(self, settings: Settings, _context: ProviderContext) -> None:
        try:
            address = parse_base_url(settings["address"])
        except ValueError as error:
            raise BadRequest(f"address is {error}") from None
        mount_path = settings["mount_path"].strip("/") or "transit"
        if {".", ".."}.intersection(mount_path.split("/")):
            raise BadRequest("mount_path is not a valid mount path")
        for name in ("token", "namespace"):
            if not settings[name].isascii() or not settings[name].isprintable():  # both are sent as HTTP headers
                raise BadRequest(f"{name} must be printable ASCII")
        transit_settings = TransitSettings(
            address=address,
            mount_path=mount_path,
            key_name="",
            token=settings["token"],
            namespace=settings["namespace"].strip("/"),
            tls=_build_tls_context(settings) if is_https(address) else None,
            tls_server_name=settings["tls_server_name"],
        )
        self._mount_path = quote(mount_path)
        self._web = WebClient()
        self._client = TransitClient(transit_settings, self._web, RESPONSE_BYTES_MAX)

    async def check_login(self) -> None:
        """Skip the login check, because the token's policy might allow only requests for specific keys."""

    async def fetch_public_key(self, key: Settings) -> ExternalPublicKey | None:
        """Fetch the public key from `keys/NAME`, or from `export/public-key` if the first request is denied.

        A policy that was written for OpenBao allows the export.
        """
        version = str(key["version"])
        try:
            data = await self._call("keys", key)
        except SealRefused:  # for example 403 or 404; the client is shared with the transit seal
            data = await self._call("export/public-key", key, suffix=f"/{version}")
        if data.get("soft_deleted"):
            raise ObjectUnusable(f'the key "{key["name"]}" is soft-deleted')
        if data.get("derived") or data.get("type") == "hmac":
            raise BadRequest("derived keys and HMAC keys are not supported")
        versions = data.get("keys")
        if not isinstance(versions, dict) or version not in versions:
            raise ObjectUnusable(f'the key "{key["name"]}" has no version {version}')
        entry = versions[version]
        text = entry.get("public_key") if isinstance(entry, dict) else entry
        if not isinstance(text, str):
            return None
        try:
            if (load_raw := _RAW_KEY_TYPES.get(str(data.get("type")))) is not None:
                return load_raw(decode_base64(text))
            return load_der_public_key(parse_pem_blocks(text)[0].der)
        except ValueError, IndexError:
            raise UpstreamFailed(_INVALID_RESPONSE) from None

    async def sign(self, key: Settings, signing_input: SigningInput) -> bytes:
        """Sign the digest, or the whole message if the key type requires that or `disable_prehashing` is set."""
        is_prehashed = signing_input.hash is not None and not key["disable_prehashing"]
        data = signing_input.digest if is_prehashed else signing_input.message
        if data is None:
            raise BadRequest("pre-hashing is disabled")
        body = {"input": encode_base64(data), "prehashed": is_prehashed, "key_version": key["version"]}
        if signing_input.hash is not None:
            name = signing_input.hash.name
            body["hash_algorithm"] = name if name == "sha1" or "-" in name else f"sha2-{name[3:]}"
        if signing_input.pss_salt_bytes is not None:
            body |= {"signature_algorithm": "pss", "salt_length": str(signing_input.pss_salt_bytes)}
        elif signing_input.is_rsa:
            body["signature_algorithm"] = "pkcs1v15"
        return _decode_field(await self._call("sign", key, body), "signature", _build_version_prefix(key))

    async def encrypt(self, key: Settings, plaintext: bytes, associated_data: bytes) -> bytes:
        """Return the ciphertext without its `vault:vN:` prefix, as OpenBao does."""
        body = {"plaintext": encode_base64(plaintext), "key_version": key["version"]}
        data = await self._call("encrypt", key, body | _encode_associated_data(associated_data))
        return _decode_field(data, "ciphertext", _build_version_prefix(key))

    async def decrypt(self, key: Settings, ciphertext: bytes, associated_data: bytes) -> bytes:
        """Decrypt with the configured version."""
        body = {"ciphertext": _build_version_prefix(key) + encode_base64(ciphertext)}
        data = await self._call("decrypt", key, body | _encode_associated_data(associated_data))
        return _decode_field(data, "plaintext")

    async def close(self) -> None:
        """Close the connections."""
        await self._web.close()

    async def _call(
        self, operation: str, key: Settings, body: dict[str, Any] | None = None, *, suffix: str = ""
    ) -> dict[str, Any]:
        if not is_name(key["name"]):
            raise BadRequest("name is not a valid transit key name")
        path = f"{self._mount_path}/{operation}/{key['name']}{suffix}"
        return await retry_throttled(lambda: self._call_once(path, key, body))

    async def _call_once(self, path: str, key: Settings, body: dict[str, Any] | None) -> dict[str, Any]:
        try:
            response = await (self._client.get(path) if body is None else self._client.post(path, body))
        except TransitNotFound:
            raise ObjectUnusable(f'the server has no key "{key["name"]}" at mount_path') from None
        except TransitThrottled as error:
            raise SystemThrottled(str(error)) from None
        except (TransitOperationFailed, TransitRequestRejected) as error:
            raise _classify_error(error, has_input=body is not None)(str(error)) from None
        return response.data or {}


def _classify_error(error: TransitOperationFailed | TransitRequestRejected, *, has_input: bool) -> type[RequestError]:
    if _KEY_STATE_PATTERN.search(str(error)):
        return ObjectUnusable
    if isinstance(error, TransitRequestRejected) or _INPUT_PATTERN.search(str(error)):
        return BadRequest if has_input else ObjectUnusable
    # Not SystemUnreachable: if the input or the key is the cause, one caller could make all calls fail fast.
    return Unavailable


def _build_version_prefix(key: Settings) -> str:
    return f"vault:v{key['version']}:"


def _encode_associated_data(associated_data: bytes) -> dict[str, str]:
    return {"associated_data": encode_base64(associated_data)} if associated_data else {}


def _decode_field(data: dict[str, Any], name: str, prefix: str = "") -> bytes:
    text = data.get(name)
    try:
        if isinstance(text, str) and text.startswith(prefix):
            return decode_base64(text.removeprefix(prefix))
    except ValueError:
        pass
    raise UpstreamFailed(_INVALID_RESPONSE)


def _build_tls_context(settings: Settings) -> ssl.SSLContext:
    ca, certificate, key = (settings[f"tls_{name}_bytes"] for name in ("ca_cert", "client_cert", "client_key"))
    if bool(certificate) != bool(key):
        raise BadRequest("tls_client_cert_bytes and tls_client_key_bytes must be set together")
    verification = Verification.NONE if settings["tls_skip_verify"] else Verification.FULL
    try:
        context = create_client_context(verification, has_own_cas=bool(ca))
        if ca and verification is Verification.FULL:
            trust_certificates(context, ca)
        if certificate:
            load_certificate(context, certificate, key)
    except OSError, ValueError:
        raise BadRequest("a TLS certificate or key is not valid PEM, or they do not match") from None
    return context


def _require_tls_for_certificates(_request: Request, _before: Settings, after: Settings) -> None:
    if str(after.get("address")).lower().startswith("http://"):
        certificates = {name: str(after.get(name)) for name in ("tls_ca_cert_bytes", "tls_client_cert_bytes")}
        reject_certificates_without_tls("use an https address", **certificates)


PROVIDER: Final = Provider(
    config_fields={
        "address": Text("URL of the server.", default="https://127.0.0.1:8200"),
        "token": Text("Token for the server.", required=True, secret=True),
        "namespace": Text("Namespace of the mount.", default=""),
        "mount_path": Text("Path of the transit engine.", default="transit"),
        "tls_server_name": Text("Server name for SNI and certificate verification.", default=""),
        "tls_skip_verify": Bool("Skip verification of the server's certificate.", default=False),
        "tls_ca_cert_bytes": Text("CA certificates that verify the server, in PEM.", default=""),
        "tls_client_cert_bytes": Text("Client certificate, in PEM.", default=""),
        "tls_client_key_bytes": Text("Key of the client certificate, in PEM.", default="", secret=True),
    },
    key_fields={
        "name": Text("Name of the transit key.", required=True),
        "version": Int("Version of the transit key.", required=True),
        "disable_prehashing": Bool("Send whole messages instead of digests.", default=False),
    },
    create_client=TransitKeyClient,
    check_write=_require_tls_for_certificates,
)
