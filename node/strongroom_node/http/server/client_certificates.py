"""Client certificates, as in Vault: the listener accepts any certificate, and auth methods decide what to trust.

`ssl` aborts the handshake if it cannot verify a client's certificate, although OpenSSL lets the caller decide. A few
calls therefore bypass `ssl` and go directly to its OpenSSL. TLS still proves that the client holds the certificate's
private key.
"""

import _ssl
import ctypes
import ssl
import sys
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa

from strongroom_node.sdk.crypto.keys import load_subject_key

CHAIN_BYTES_MAX: Final = 32 << 10
"""Limit on a client's certificate chain. OpenSSL would accept 100 KiB and retain it for the connection's lifetime."""

RSA_BITS_MAX: Final = 8192
RSA_EXPONENT_MAX: Final = (1 << 31) - 1
"""Go's limits on RSA keys. A crafted key can make signature verification take 20 ms in an unauthenticated handshake."""

_SET_SESSION_CACHE_MODE: Final = 44  # SSL_CTRL_SET_SESS_CACHE_MODE of openssl/ssl.h
_SET_MAX_CERT_LIST: Final = 51  # SSL_CTRL_SET_MAX_CERT_LIST

_VerifyCallback: Final = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)


def _open_library() -> ctypes.CDLL | None:
    """Return the OpenSSL library that `ssl` uses, or None if it is inaccessible, as in a statically linked Python."""
    file = getattr(_ssl, "__file__", None)
    if file is None or sys.implementation.name != "cpython":
        return None
    library = ctypes.CDLL(file)
    try:
        library.SSL_CTX_set_cert_verify_callback.argtypes = (ctypes.c_void_p, _VerifyCallback, ctypes.c_void_p)
        library.SSL_CTX_ctrl.argtypes = (ctypes.c_void_p, ctypes.c_int, ctypes.c_long, ctypes.c_void_p)
        library.X509_STORE_CTX_get0_cert.argtypes = (ctypes.c_void_p,)
        library.X509_STORE_CTX_get0_cert.restype = ctypes.c_void_p
        library.i2d_X509.argtypes = (ctypes.c_void_p, ctypes.c_void_p)
    except AttributeError:
        return None
    return library


_library: Final = _open_library()


def _verify_certificate(store_context: int | None, _argument: int | None) -> int:
    """Check a client certificate in place of OpenSSL's verification. Return 1 to accept it, or 0 to reject it."""
    if _library is None:
        return 0
    certificate = _library.X509_STORE_CTX_get0_cert(store_context)
    der = ctypes.create_string_buffer(_library.i2d_X509(certificate, None))
    _library.i2d_X509(certificate, ctypes.byref(ctypes.c_void_p(ctypes.addressof(der))))
    return int(has_cheap_public_key(der.raw))


_verify_callback: Final = _VerifyCallback(_verify_certificate)
"""OpenSSL holds this callback's address, so it must never be freed."""


def has_cheap_public_key(der: bytes) -> bool:
    """Return whether signatures by the certificate's key are cheap to verify."""
    try:
        key = load_subject_key(x509.load_der_x509_certificate(der))
    except Exception:  # noqa: BLE001  -- an exception would hand OpenSSL an undefined return value
        return False
    if isinstance(key, rsa.RSAPublicKey):
        return key.key_size <= RSA_BITS_MAX and key.public_numbers().e <= RSA_EXPONENT_MAX
    if isinstance(key, ec.EllipticCurvePublicKey):
        return isinstance(key.curve, (ec.SECP256R1, ec.SECP384R1, ec.SECP521R1))
    return isinstance(key, (ed25519.Ed25519PublicKey, ed448.Ed448PublicKey))


def request_client_certificate(context: ssl.SSLContext) -> bool:
    """Request an optional client certificate, and accept any whose key passes `has_cheap_public_key`.

    Return False, and change nothing, if this Python's OpenSSL library is inaccessible.
    """
    if _library is None:
        return False
    pointer = _get_openssl_context(context)
    _library.SSL_CTX_set_cert_verify_callback(pointer, _verify_callback, None)
    _library.SSL_CTX_ctrl(pointer, _SET_MAX_CERT_LIST, CHAIN_BYTES_MAX, None)
    context.verify_mode = ssl.CERT_OPTIONAL
    return True


def disable_resumption(context: ssl.SSLContext) -> None:
    """Disable session resumption, for a listener that requests or requires client certificates.

    A resumed session retains the client's certificate but not its chain, and is not verified against a reloaded CA. The
    cost is small: with an EC key, a handshake takes 0.5 ms without tickets, 0.7 ms with them and 0.6 ms when resumed.
    """
    context.options |= ssl.OP_NO_TICKET
    context.num_tickets = 0
    if _library is not None:
        _library.SSL_CTX_ctrl(_get_openssl_context(context), _SET_SESSION_CACHE_MODE, 0, None)


def _get_openssl_context(context: ssl.SSLContext) -> ctypes.c_void_p:
    """Return the `SSL_CTX` pointer, which is the first field of CPython's PySSLContext (Modules/_ssl.c)."""
    return ctypes.c_void_p.from_address(id(context) + object.__basicsize__)


def get_peer_certificates(session: Any) -> tuple[bytes, ...]:
    """Return the DER certificates that the client of an `ssl.SSLObject` presented: the leaf, then its chain."""
    if session is None or session.getpeercert(binary_form=True) is None:
        return ()
    return tuple(session.get_unverified_chain())


def is_required_certificate_expired(session: ssl.SSLObject | None, now: float) -> bool:
    """Return whether a required client certificate has expired. OpenSSL has checked it only by the system clock."""
    if session is None or session.context.verify_mode != ssl.CERT_REQUIRED:
        return False
    return ssl.cert_time_to_seconds(str((session.getpeercert() or {})["notAfter"])) < now
