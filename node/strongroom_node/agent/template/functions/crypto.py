"""Sprig's functions on passwords, keys and certificates. Their libraries are imported on first use.

These functions block the event loop, so each call counts against the step budget that limits the work of one template
evaluation. A call costs 1,000 steps for about every 3 ms that it runs.
"""

import base64
import hashlib
import hmac
from typing import Any, Final

from strongroom_node.agent.template.functions.context import FunctionContext
from strongroom_node.agent.template.functions.encoding import decode_base64
from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.values import Struct, from_bytes, to_bytes

_HASH_STEPS: Final = 25_000
_SIGNATURE_STEPS: Final = 50_000
_EC_KEYGEN_STEPS: Final = 500
_RSA_KEYGEN_STEPS: Final = 250_000
_BCRYPT_COST: Final = 10
_BCRYPT_BYTES_MAX: Final = 72
_BLOCK_BYTES: Final = 16
_CERTIFICATE_TYPE: Final = "sprig.certificate"

# The constants of the Master Password algorithm, version 3, which `derivePassword` implements.
_SCOPE: Final = b"com.lyndir.masterpassword"
_PASSWORD_TEMPLATES: Final = {
    "maximum": "anoxxxxxxxxxxxxxxxxx axxxxxxxxxxxxxxxxxno",
    "long": " ".join(
        f"{first}no{second}{third} {first}{second}no{third} {first}{second}{third}no"
        for first, second, third in (
            [("Cvcc" if number >> bit & 1 else "Cvcv") for bit in range(3)] for number in (0, 1, 2, 4, 3, 6, 5)
        )
    ),
    "medium": "CvcnoCvc CvcCvcno",
    "short": "Cvcn",
    "basic": "aaanaaan aannaaan aaannaaa",
    "pin": "nnnn",
}
_LETTERS: Final = "AEIOUaeiouBCDFGHJKLMNPQRSTVWXYZbcdfghjklmnpqrstvwxyz"
_ALPHABETS: Final = {
    "C": _LETTERS[10:31],
    "c": _LETTERS[31:],
    "v": "aeiou",
    "a": _LETTERS,
    "n": "0123456789",
    "o": "@&%?,=[]_:-+*$#!'^~;()/.",
    "x": f"{_LETTERS}0123456789!@#$%^&*()",
}


def _hash_password(context: FunctionContext, password: str) -> str:
    import bcrypt  # noqa: PLC0415

    context.budget.spend(_HASH_STEPS)
    if len(to_bytes(password)) > _BCRYPT_BYTES_MAX:  # Sprig returns this error as if it were the hash
        raise FunctionError(f"bcrypt: password length exceeds {_BCRYPT_BYTES_MAX} bytes")
    return bcrypt.hashpw(to_bytes(password), bcrypt.gensalt(_BCRYPT_COST, b"2a")).decode()


def _build_htpasswd(context: FunctionContext, username: str, password: str) -> str:
    return f"invalid username: {username}" if ":" in username else f"{username}:{_hash_password(context, password)}"


def _derive_password(context: FunctionContext, counter: int, kind: str, password: str, user: str, site: str) -> str:
    def add_scope(name: str) -> bytes:
        return _SCOPE + len(to_bytes(name)).to_bytes(4) + to_bytes(name)

    if not 0 <= counter < 1 << 32:
        raise FunctionError("the counter is out of range")
    if kind not in _PASSWORD_TEMPLATES:
        return f"cannot find password template {kind}"
    context.budget.spend(2 * _HASH_STEPS)
    key = hashlib.scrypt(to_bytes(password), salt=add_scope(user), n=1 << 15, r=8, p=2, maxmem=64 << 20)
    seed = hmac.digest(key, add_scope(site) + counter.to_bytes(4), "sha256")
    templates = _PASSWORD_TEMPLATES[kind].split()
    alphabets = map(_ALPHABETS.__getitem__, templates[seed[0] % len(templates)])
    return "".join(alphabet[byte % len(alphabet)] for alphabet, byte in zip(alphabets, seed[1:], strict=False))


def _create_cipher(password: str, iv: bytes) -> Any:
    """Return Sprig's cipher: AES-256-CBC without authentication, whose key is the padded password."""
    from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes  # noqa: PLC0415

    return Cipher(algorithms.AES(to_bytes(password).ljust(32, b"\0")[:32]), modes.CBC(iv))


def _encrypt(context: FunctionContext, password: str, text: str) -> str:
    iv, plaintext = context.inputs.random_below(1 << 8 * _BLOCK_BYTES).to_bytes(_BLOCK_BYTES), to_bytes(text)
    padding = _BLOCK_BYTES - len(plaintext) % _BLOCK_BYTES
    ciphertext = _create_cipher(password, iv).encryptor().update(plaintext + bytes([padding]) * padding)
    return text and base64.b64encode(iv + ciphertext).decode()


def _decrypt(_context: FunctionContext, password: str, text: str) -> str:
    if not text:
        return ""
    raw = to_bytes(decode_base64(text))
    if len(raw) > _BLOCK_BYTES and not len(raw) % _BLOCK_BYTES:
        padded = _create_cipher(password, raw[:_BLOCK_BYTES]).decryptor().update(raw[_BLOCK_BYTES:])
        if 0 < padded[-1] <= _BLOCK_BYTES and padded.endswith(padded[-1:] * padded[-1]):
            return from_bytes(padded[: -padded[-1]])
    raise FunctionError("the ciphertext is corrupt, or the password is wrong")


def _generate_key(context: FunctionContext, kind: str) -> str:
    from strongroom_node.agent.template.local_certificates import generate_key  # noqa: PLC0415

    if kind not in ("", "rsa", "ecdsa", "ed25519"):
        raise FunctionError("unknown key type {}: must be rsa, ecdsa or ed25519", kind)
    context.budget.spend(_RSA_KEYGEN_STEPS if kind in ("", "rsa") else _EC_KEYGEN_STEPS)
    return generate_key(kind)


def _build_custom_certificate(context: FunctionContext, certificate: str, key: str) -> Struct:
    from strongroom_node.agent.template.local_certificates import load_certificate_and_key  # noqa: PLC0415

    context.budget.spend(_SIGNATURE_STEPS)
    fields = {"Cert": decode_base64(certificate), "Key": decode_base64(key)}
    load_certificate_and_key(*fields.values())
    return Struct(_CERTIFICATE_TYPE, fields)


def _issue_certificate(context: FunctionContext, name: str, days: int, **options: Any) -> Struct:
    from strongroom_node.agent.template.local_certificates import create_certificate  # noqa: PLC0415

    context.budget.spend(_SIGNATURE_STEPS)
    certificate, key = create_certificate(name, context.inputs.now, days, **options)
    return Struct(_CERTIFICATE_TYPE, {"Cert": certificate, "Key": key})


def _read_issuer(ca: Any) -> tuple[str, str]:
    if not isinstance(ca, Struct) or ca.go_type != _CERTIFICATE_TYPE:
        raise FunctionError(f"wrong type for value; expected {_CERTIFICATE_TYPE}")
    return ca.fields["Cert"], ca.fields["Key"]


def _create_ca(context: FunctionContext, name: str, days: int) -> Struct:
    return _issue_certificate(context, name, days, is_ca=True)


def _create_ca_with_key(context: FunctionContext, name: str, days: int, key: str) -> Struct:
    return _issue_certificate(context, name, days, is_ca=True, key_pem=key)


def _self_sign(context: FunctionContext, name: str, ips: list[Any], hosts: list[Any], days: int) -> Struct:
    return _issue_certificate(context, name, days, ips=ips, hosts=hosts)


def _self_sign_with_key(
    context: FunctionContext, name: str, ips: list[Any], hosts: list[Any], days: int, key: str
) -> Struct:
    return _issue_certificate(context, name, days, ips=ips, hosts=hosts, key_pem=key)


def _sign(context: FunctionContext, name: str, ips: list[Any], hosts: list[Any], days: int, ca: Any) -> Struct:
    return _issue_certificate(context, name, days, ips=ips, hosts=hosts, issuer=_read_issuer(ca))


def _sign_with_key(
    context: FunctionContext, name: str, ips: list[Any], hosts: list[Any], days: int, ca: Any, key: str
) -> Struct:
    return _issue_certificate(context, name, days, ips=ips, hosts=hosts, issuer=_read_issuer(ca), key_pem=key)


CRYPTO_FUNCTIONS: Final[dict[str, Function]] = {
    "sprig_bcrypt": _hash_password,
    "sprig_buildCustomCert": _build_custom_certificate,
    "sprig_decryptAES": _decrypt,
    "sprig_derivePassword": _derive_password,
    "sprig_encryptAES": _encrypt,
    "sprig_genCA": _create_ca,
    "sprig_genCAWithKey": _create_ca_with_key,
    "sprig_genPrivateKey": _generate_key,
    "sprig_genSelfSignedCert": _self_sign,
    "sprig_genSelfSignedCertWithKey": _self_sign_with_key,
    "sprig_genSignedCert": _sign,
    "sprig_genSignedCertWithKey": _sign_with_key,
    "sprig_htpasswd": _build_htpasswd,
}
