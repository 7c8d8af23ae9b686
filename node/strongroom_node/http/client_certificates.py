"""Client certificates, as in Vault: the listener asks for one and accepts any; auth methods decide whether to trust it.

`ssl` ends the handshake of a client whose certificate it cannot verify, though OpenSSL would leave that to its caller.
So a few calls go past `ssl`, to the OpenSSL that it uses. TLS still proves that the client has the certificate's key.
"""

import _ssl
import ctypes
import ssl
import sys
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa

from strongroom_node.sdk.keys import load_subject_key

CHAIN_BYTES_MAX: Final = 32 << 10
"""Of all certificates that a client sends. OpenSSL would take 100 KiB, and keep them while the connection lives."""

RSA_BITS_MAX: Final = 8192
RSA_EXPONENT_MAX: Final = (1 << 31) - 1
"""As in Go. A key may be made so that its signatures take 20 ms to check, in a handshake that anybody can begin."""

_SET_SESSION_CACHE_MODE: Final = 44  # SSL_CTRL_SET_SESS_CACHE_MODE of openssl/ssl.h
_SET_CERTIFICATES_BYTES_MAX: Final = 51  # SSL_CTRL_SET_MAX_CERT_LIST

_Verify: Final = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)


def _open_library() -> ctypes.CDLL | None:
    """The OpenSSL that `ssl` uses; None where it cannot be reached, as in an interpreter that it is a part of."""
    file = getattr(_ssl, "__file__", None)
    if file is None or sys.implementation.name != "cpython":
        return None
    library = ctypes.CDLL(file)
    try:
        library.SSL_CTX_set_cert_verify_callback.argtypes = (ctypes.c_void_p, _Verify, ctypes.c_void_p)
        library.SSL_CTX_ctrl.argtypes = (ctypes.c_void_p, ctypes.c_int, ctypes.c_long, ctypes.c_void_p)
        library.X509_STORE_CTX_get0_cert.argtypes = (ctypes.c_void_p,)
        library.X509_STORE_CTX_get0_cert.restype = ctypes.c_void_p
        library.i2d_X509.argtypes = (ctypes.c_void_p, ctypes.c_void_p)
    except AttributeError:
        return None
    return library


_library: Final = _open_library()


def _judge(verification: int | None, _argument: int | None) -> int:
    """Called in place of a verification; 1 lets the handshake go on."""
    if _library is None:
        return 0
    certificate = _library.X509_STORE_CTX_get0_cert(verification)
    der = ctypes.create_string_buffer(_library.i2d_X509(certificate, None))
    _library.i2d_X509(certificate, ctypes.byref(ctypes.c_void_p(ctypes.addressof(der))))
    return int(has_usual_key(der.raw))


_judging: Final = _Verify(_judge)
"""OpenSSL holds its address, so it is never freed."""


def has_usual_key(der: bytes) -> bool:
    """True if signatures by the key of a certificate can be checked without much work."""
    try:
        key = load_subject_key(x509.load_der_x509_certificate(der))
    except Exception:  # noqa: BLE001  -- raised into OpenSSL, it would be answered with whatever stands on the stack
        return False
    if isinstance(key, rsa.RSAPublicKey):
        return key.key_size <= RSA_BITS_MAX and key.public_numbers().e <= RSA_EXPONENT_MAX
    if isinstance(key, ec.EllipticCurvePublicKey):
        return isinstance(key.curve, (ec.SECP256R1, ec.SECP384R1, ec.SECP521R1))
    return isinstance(key, (ed25519.Ed25519PublicKey, ed448.Ed448PublicKey))


def ask_any(context: ssl.SSLContext) -> bool:
    """Ask every client for a certificate, and take one with any usual key, or none. False if this Python cannot.

    No session is resumed, as a resumed one knows the client's certificate but not the authorities it sent along. Little
    is lost: with an EC key a handshake takes 0.5 ms without tickets, 0.7 ms with them and 0.6 ms resumed.
    """
    if _library is None:
        return False
    # CPython's object begins with OpenSSL's (PySSLContext in Modules/_ssl.c, ever since there are contexts).
    pointer = ctypes.c_void_p.from_address(id(context) + object.__basicsize__)
    _library.SSL_CTX_set_cert_verify_callback(pointer, _judging, None)
    _library.SSL_CTX_ctrl(pointer, _SET_CERTIFICATES_BYTES_MAX, CHAIN_BYTES_MAX, None)
    _library.SSL_CTX_ctrl(pointer, _SET_SESSION_CACHE_MODE, 0, None)
    context.options |= ssl.OP_NO_TICKET
    context.num_tickets = 0
    context.verify_mode = ssl.CERT_OPTIONAL
    return True


def shown_certificates(session: Any) -> tuple[bytes, ...]:
    """The certificates of the client of an `ssl.SSLObject`, in DER: its own first, then those it sent along."""
    if session is None or session.getpeercert(binary_form=True) is None:
        return ()
    # Public as `SSLObject.get_unverified_chain` from Python 3.13 on.
    return tuple(each.public_bytes(_ssl.ENCODING_DER) for each in session._sslobj.get_unverified_chain())  # noqa: SLF001
