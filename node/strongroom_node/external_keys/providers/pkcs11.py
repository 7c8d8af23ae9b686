"""The `pkcs11` provider: keys in an HSM whose PKCS#11 library is listed in the server's configuration.

Only the root namespace may use this provider, for three reasons. A library has access to the host's files and
credentials. A few wrong PINs lock the HSM's token. One hung call blocks the library for all callers, including the
seal.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

import pkcs11
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ed25519
from pkcs11 import MGF, Attribute, GCMParams, KeyType, Mechanism, ObjectClass, Session
from pkcs11.util.ec import encode_ec_public_key
from pkcs11.util.rsa import encode_rsa_public_key

from strongroom_node.external_keys.provider import Provider, ProviderContext, Settings
from strongroom_node.external_keys.signatures import SigningInput, encode_ecdsa_signature, load_der_public_key
from strongroom_node.sdk.errors import BadRequest, ObjectUnusable, SystemRejected, Unavailable
from strongroom_node.sdk.external_keys import ExternalPublicKey
from strongroom_node.sdk.fields import Bool, Text
from strongroom_node.seals.pkcs11.public_keys import create_rsa_public_key, read_optional_attribute, read_rsa_numbers
from strongroom_node.seals.pkcs11.sessions import (
    DECRYPTION_ERRORS,
    MECHANISM_ERRORS,
    PINRejected,
    PINWithheld,
    PKCS11LoginSettings,
    TokenSessions,
    get_error_name,
    require_responsive,
)
from strongroom_node.seals.pkcs11.settings import OAEP_HASHES
from strongroom_storage.crypto.entropy import random_bytes

_NONCE_BYTES: Final = 12
_TAG_BYTES: Final = 16
_INPUT_ERRORS: Final = (*MECHANISM_ERRORS, *DECRYPTION_ERRORS, pkcs11.FunctionRejected, pkcs11.KeySizeRange)
"""The errors that are attributed to the caller's input.

They include unspecific PKCS#11 errors, because invalid input can cause those too. `_use_key` then checks whether
the HSM itself has failed.
"""
_TOKEN_ERRORS: Final = (
    pkcs11.DeviceError,
    pkcs11.DeviceMemory,
    pkcs11.DeviceRemoved,
    pkcs11.HostMemory,
    pkcs11.SessionClosed,
    pkcs11.SessionHandleInvalid,
    pkcs11.TokenNotPresent,
)
"""The errors after a successful login that concern all keys. Any other error fails only the key that caused it."""
_UNSPECIFIC_ERRORS: Final = (pkcs11.FunctionCancelled, pkcs11.FunctionFailed, pkcs11.GeneralError)
_RAW_POINT_PREFIXES: Final = {65: b"\x04\x41", 97: b"\x04\x61", 133: b"\x04\x81\x85"}
"""The header of an OCTET STRING by the length of an uncompressed point on P-256, P-384 and P-521."""
_UNSUPPORTED_KEY: Final = "the key is not an RSA, ECDSA, Ed25519 or AES key"
_INVALID_CIPHERTEXT: Final = "the ciphertext was not encrypted with this key, or was modified"
_DIGEST_INFO_PREFIXES: Final = {
    "sha1": "3021300906052b0e03021a05000414",
    "sha224": "302d300d06096086480165030402040500041c",
    "sha256": "3031300d060960864801650304020105000420",
    "sha384": "3041300d060960864801650304020205000430",
    "sha512": "3051300d060960864801650304020305000440",
}
"""The DER prefix of each hash's DigestInfo (RFC 8017, section 9.2). CKM_RSA_PKCS only pads, and does not add it."""


class PKCS11KeyClient:
    """Uses RSA, ECDSA, Ed25519 and AES keys of one token."""

    def __init__(self, settings: Settings, context: ProviderContext) -> None:
        context.system.require_host_identity("use a plugin other than pkcs11")
        if settings["lib"] not in context.pkcs11_libraries:
            raise BadRequest("unknown library alias: lib must be a name in this server's pkcs11_libraries")
        if not (settings["slot"] or settings["serial"] or settings["token_label"]):
            raise BadRequest("at least one of 'slot', 'serial', 'token_label' is required")
        try:
            slot = int(settings["slot"], 0) if settings["slot"] else None
        except ValueError:
            raise BadRequest("slot must be a decimal or 0x-prefixed hexadecimal number") from None
        library = context.pkcs11_libraries[settings["lib"]]
        login = PKCS11LoginSettings(
            library,
            slot,
            settings["token_label"],
            settings["pin"],
            settings["serial"],
            needs_write_session=settings["force_rw_session"],
        )
        self._sessions = TokenSessions(login, "update the config with the correct PIN")
        self._shared_login = context.shared_login

    async def check_login(self) -> None:
        """Open a session."""
        await self._sessions.call(lambda _session: None)

    async def fetch_public_key(self, key: Settings) -> ExternalPublicKey | None:
        """Return the public key that belongs to the private key, or None for an AES key."""
        return await self._call(_read_public_key, key)

    async def sign(self, key: Settings, signing_input: SigningInput) -> bytes:
        """Sign the digest, or with Ed25519 the message."""
        return await self._call(partial(_sign, signing_input), key)

    async def encrypt(self, key: Settings, plaintext: bytes, associated_data: bytes) -> bytes:
        """Encrypt with AES-GCM or RSA-OAEP."""
        return await self._call(partial(_encrypt, plaintext, associated_data), key)

    async def decrypt(self, key: Settings, ciphertext: bytes, associated_data: bytes) -> bytes:
        """Decrypt with AES-GCM or RSA-OAEP."""
        return await self._call(partial(_decrypt, ciphertext, associated_data), key)

    async def close(self) -> None:
        """Do nothing: no session stays open."""

    async def _call[T](self, work: Callable[[Session, Settings], T], key_settings: Settings) -> T:
        """Run `work` in a session, without letting each process of the cluster spend a login attempt.

        Only the active node sends a PIN that is untested, or that follows a failed login. It stores a rejection, which
        stops all processes until the configuration is written again. Raises NotActive to forward the request there.
        """
        call = partial(self._sessions.call, partial(_use_key, work, key_settings))
        shared_login = self._shared_login
        if shared_login is None:
            return await call()
        outcome = shared_login.get_outcome()
        if outcome is not None and outcome.error:
            raise SystemRejected(outcome.error)
        try:
            if outcome is not None:
                with suppress(PINWithheld):
                    return await call(may_follow_failed_login=False)
            await shared_login.require_active()
            result = await call()
        except PINRejected as error:
            await shared_login.require_active()
            await shared_login.store_outcome(str(error))
            raise
        if outcome is None:
            await shared_login.store_outcome("")
        return result


def _use_key[T](work: Callable[[Session, Settings], T], key_settings: Settings, session: Session) -> T:
    try:
        return work(session, key_settings)
    except _TOKEN_ERRORS:
        raise
    except BadRequest:
        require_responsive(session)
        raise
    except pkcs11.PKCS11Error as error:
        require_responsive(session)
        error_type = Unavailable if isinstance(error, _UNSPECIFIC_ERRORS) else ObjectUnusable
        raise error_type(f"the HSM cannot use the key: {get_error_name(error)}") from None


def _find_key(session: Session, key_settings: Settings) -> Any:
    """Return the private or secret key that the settings select."""
    try:
        identifiers = {
            Attribute.LABEL: key_settings["label"],
            Attribute.ID: bytes.fromhex(key_settings["id"].removeprefix("0x")),
        }
    except ValueError:
        raise BadRequest("id must be hexadecimal") from None
    query: dict[Attribute, Any] = {attribute: value for attribute, value in identifiers.items() if value}
    if not query:
        raise BadRequest("must set one of 'id', 'label'")
    classes = ObjectClass.PRIVATE_KEY, ObjectClass.SECRET_KEY
    matches = [match for kind in classes for match in list(session.get_objects(query | {Attribute.CLASS: kind}))]
    key_object = _require_single_match(matches, "key with this label and id")
    if _needs_login_per_operation(key_object):
        # That login may need another PIN than the token's, and each wrong attempt would count toward locking it.
        raise ObjectUnusable("the key has CKA_ALWAYS_AUTHENTICATE, which is not supported; use a key without it")
    return key_object


def _needs_login_per_operation(key_object: Any) -> bool:
    if key_object.key_type == KeyType.AES:
        return False
    try:
        return bool(key_object[Attribute.ALWAYS_AUTHENTICATE])
    except pkcs11.PKCS11Error:  # the token lacks the attribute; the operation itself reports any other failure
        return False


def _find_related_objects(session: Session, private_key: Any, template: dict[Attribute, Any]) -> list[Any]:
    """Return the objects with the private key's ID, or else its label. The labels of a pair may differ."""
    identifier = {Attribute.ID: private_key.id} if private_key.id else {Attribute.LABEL: private_key.label}
    return list(session.get_objects(template | identifier))


def _find_public_keys(session: Session, private_key: Any) -> list[Any]:
    template = {Attribute.CLASS: ObjectClass.PUBLIC_KEY, Attribute.KEY_TYPE: private_key.key_type}
    return _find_related_objects(session, private_key, template)


def _find_rsa_encryption_key(session: Session, private_key: Any) -> Any:
    public_keys = _find_public_keys(session, private_key)
    if len(public_keys) != 1 and (numbers := read_rsa_numbers(private_key)):
        return create_rsa_public_key(session, numbers)
    return _require_single_match(public_keys, "public key for the private key")


def _require_single_match(matches: list[Any], description: str) -> Any:
    if len(matches) != 1:
        raise ObjectUnusable(f"the token has {'more than one' if matches else 'no'} {description}")
    return matches[0]


def _read_public_key(session: Session, key_settings: Settings) -> ExternalPublicKey | None:
    private_key = _find_key(session, key_settings)
    if private_key.key_type == KeyType.AES:
        return None
    if private_key.key_type not in {KeyType.RSA, KeyType.EC, KeyType.EC_EDWARDS}:
        raise BadRequest(_UNSUPPORTED_KEY)
    if not (hasattr(private_key, "sign") or hasattr(private_key, "decrypt")):
        raise BadRequest("the key's attributes do not allow it to sign or decrypt")
    try:
        candidates = _list_public_keys(session, private_key)
    except ValueError, UnsupportedAlgorithm, x509.InvalidVersion:
        raise BadRequest("the public key or certificate is invalid, or of an unsupported type") from None
    distinct_keys = [key for position, key in enumerate(candidates) if key not in candidates[:position]]
    public_key = _require_single_match(distinct_keys, "public key or certificate for the private key")
    if not isinstance(public_key, ExternalPublicKey):
        raise BadRequest(_UNSUPPORTED_KEY)
    return public_key


def _list_public_keys(session: Session, private_key: Any) -> list[object]:
    """Read the public key from an RSA private key, or else from the public keys or certificates that belong to it."""
    if private_key.key_type == KeyType.RSA and read_rsa_numbers(private_key):
        return [_decode_public_key(private_key)]
    if public_keys := _find_public_keys(session, private_key):
        return [_decode_public_key(key) for key in public_keys]
    if read_optional_attribute(private_key, Attribute.EC_POINT):  # an extension of some vendors
        return [_decode_public_key(private_key)]
    certificates = _find_related_objects(session, private_key, {Attribute.CLASS: ObjectClass.CERTIFICATE})
    return [x509.load_der_x509_certificate(each[Attribute.VALUE]).public_key() for each in certificates]


def _decode_public_key(key_object: Any) -> ExternalPublicKey:
    """Decode a key's public attributes. Tokens return a point either raw or in an OCTET STRING."""
    if key_object.key_type == KeyType.RSA:
        return load_der_public_key(encode_rsa_public_key(key_object))
    point = key_object[Attribute.EC_POINT]
    if key_object.key_type == KeyType.EC:
        point = _RAW_POINT_PREFIXES.get(len(point), b"") + point
        attributes: Any = {Attribute.EC_PARAMS: key_object[Attribute.EC_PARAMS], Attribute.EC_POINT: point}
        return load_der_public_key(encode_ec_public_key(attributes))
    if len(point) not in {32, 34}:
        raise BadRequest(_UNSUPPORTED_KEY)
    return ed25519.Ed25519PublicKey.from_public_bytes(point[-32:])


def _run_operation(
    key_object: Any, operation: str, key_settings: Settings, data: bytes, mechanism: Mechanism, parameter: object
) -> bytes:
    """Run an operation that both the key's attributes and the `mechanism` setting allow."""
    allowed_mechanism = key_settings["mechanism"].upper().replace("-", "_").removeprefix("CKM_")
    if allowed_mechanism not in {
        "",
        mechanism.name,
        str(mechanism.value),
        f"0X{mechanism.value:X}",
        f"0X{mechanism.value:04X}",
    }:
        raise BadRequest(f"the operation needs CKM_{mechanism.name}, and the key is restricted to another mechanism")
    if not hasattr(key_object, operation):
        raise BadRequest(f"the key's attributes do not allow it to {operation}")
    try:
        return bytes(getattr(key_object, operation)(data, mechanism=mechanism, mechanism_param=parameter))
    except _INPUT_ERRORS as error:
        has_custom_salt = isinstance(parameter, tuple) and parameter[-1] != len(data)
        if operation == "sign" and data and not has_custom_salt and isinstance(error, _UNSPECIFIC_ERRORS):
            raise  # any digest is valid input, but a PSS salt of another length may not be
        if operation == "decrypt" and not isinstance(error, MECHANISM_ERRORS):
            raise BadRequest(_INVALID_CIPHERTEXT) from None  # distinct messages would be a padding oracle
        raise BadRequest(f"the key does not support this input or mechanism: {get_error_name(error)}") from None


def _sign(signing_input: SigningInput, session: Session, key_settings: Settings) -> bytes:
    sign = partial(_run_operation, _find_key(session, key_settings), "sign", key_settings)
    if signing_input.hash is None:
        return sign(signing_input.message or b"", Mechanism.EDDSA, None)
    if not signing_input.is_rsa:
        return encode_ecdsa_signature(sign(signing_input.digest, Mechanism.ECDSA, None))
    name = signing_input.hash.name
    if name not in _DIGEST_INFO_PREFIXES:
        raise BadRequest("RSA keys sign only with SHA-1 and SHA-2")
    if signing_input.pss_salt_bytes is None:
        return sign(bytes.fromhex(_DIGEST_INFO_PREFIXES[name]) + signing_input.digest, Mechanism.RSA_PKCS, None)
    return sign(signing_input.digest, Mechanism.RSA_PKCS_PSS, (*_select_hash(name), signing_input.pss_salt_bytes))


def _encrypt(plaintext: bytes, associated_data: bytes, session: Session, key_settings: Settings) -> bytes:
    key_object = _find_key(session, key_settings)
    if key_object.key_type == KeyType.RSA:
        public_key = _find_rsa_encryption_key(session, key_object)
        parameter = _build_oaep_parameter(key_settings, associated_data)
        return _run_operation(public_key, "encrypt", key_settings, plaintext, Mechanism.RSA_PKCS_OAEP, parameter)
    nonce = random_bytes(_NONCE_BYTES)
    return nonce + _run_operation(
        key_object, "encrypt", key_settings, plaintext, Mechanism.AES_GCM, GCMParams(nonce, associated_data or None)
    )


def _decrypt(ciphertext: bytes, associated_data: bytes, session: Session, key_settings: Settings) -> bytes:
    key_object = _find_key(session, key_settings)
    decrypt = partial(_run_operation, key_object, "decrypt", key_settings)
    if key_object.key_type == KeyType.RSA:
        return decrypt(ciphertext, Mechanism.RSA_PKCS_OAEP, _build_oaep_parameter(key_settings, associated_data))
    if len(ciphertext) < _NONCE_BYTES + _TAG_BYTES:
        raise BadRequest(_INVALID_CIPHERTEXT)
    parameter = GCMParams(ciphertext[:_NONCE_BYTES], associated_data or None)
    return decrypt(ciphertext[_NONCE_BYTES:], Mechanism.AES_GCM, parameter)


def _build_oaep_parameter(key_settings: Settings, associated_data: bytes) -> tuple[Mechanism, MGF, None]:
    if associated_data:
        raise BadRequest("an RSA key does not support associated_data")
    if key_settings["rsa_oaep_hash"].lower() not in OAEP_HASHES:
        raise BadRequest(f"rsa_oaep_hash must be one of {', '.join(OAEP_HASHES)}")
    return *_select_hash(key_settings["rsa_oaep_hash"]), None


def _select_hash(name: str) -> tuple[Mechanism, MGF]:
    name = name.upper()
    return Mechanism["SHA_1" if name == "SHA1" else name], MGF[name]


PROVIDER: Final = Provider(
    config_fields={
        "lib": Text("A name in the server's pkcs11_libraries.", required=True),
        "slot": Text("Slot of the token.", default=""),
        "serial": Text("Serial number of the token.", default=""),
        "token_label": Text("Label of the token.", default=""),
        "pin": Text("User PIN.", required=True, secret=True),
        "force_rw_session": Bool("Open read-write sessions, which some HSMs require.", default=False),
        "disable_software_encryption": Bool("Has no effect: encryption always takes place in the HSM.", default=False),
    },
    key_fields={
        "label": Text("Label of the private or secret key.", default=""),
        "id": Text("ID of the key, in hexadecimal.", default=""),
        "mechanism": Text("The only mechanism to use with the key, such as CKM_RSA_PKCS_PSS.", default=""),
        "rsa_oaep_hash": Text("Hash for RSA-OAEP.", default="sha256"),
    },
    create_client=PKCS11KeyClient,
    concurrent_calls_max=1,  # `TokenSessions` serializes the calls anyway, and each would occupy a thread
)
