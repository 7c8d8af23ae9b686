"""Resolve a request's client certificate from the header of a proxy that terminates TLS. No I/O.

A certificate is public. Only the proxy has seen the proof that the client holds its key, so a header from any other
peer must have no effect.
"""

import re
from base64 import b64decode
from collections.abc import Callable
from typing import Final
from urllib.parse import unquote_to_bytes

from multidict import CIMultiDictProxy

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.forwarded_for import is_in_networks
from strongroom_node.http.server.client_certificates import CHAIN_BYTES_MAX, has_cheap_public_key
from strongroom_node.http.settings import ForwardedFor
from strongroom_node.sdk.crypto.certificates import parse_pem_blocks

_NO_CERTIFICATE: Final = frozenset({"", "::", "(null)"})
"""What HAProxy, its template for RFC 9440, and Apache send for a client without a certificate."""

_ENVOY_PAIR: Final = re.compile(rb'(\w++)=("(?:[^"\\]++|\\.)*+"|[^",;]*+)(?:;|\Z)')
_ENVOY_ELEMENT: Final = re.compile(rb"(?:%b)+" % _ENVOY_PAIR.pattern)


def resolve_client_certificates(
    peer_address: str, tls_certificates: tuple[bytes, ...], headers: CIMultiDictProxy[str], rule: ForwardedFor
) -> tuple[bytes, ...]:
    """Return the client's certificate and its chain in DER, or nothing. Raises HTTPLayerError 400.

    The `tls_certificates` of an authorized proxy are its own, and would identify each of its clients as the proxy.
    """
    if not rule.certificate_header or not is_in_networks(peer_address, rule.authorized):
        return tls_certificates
    if not rule.certificate_decoders or "X-Forwarded-For" not in headers:
        return ()
    value, *repeats = headers.getall(rule.certificate_header, [""])
    if repeats:
        raise HTTPLayerError(400, f"{rule.certificate_header} is repeated; the proxy must replace the client's header")
    if value in _NO_CERTIFICATE:
        return ()
    try:
        return _decode_chain(value, rule.certificate_decoders)
    except ValueError as error:
        raise HTTPLayerError(400, f"invalid client certificate in {rule.certificate_header}: {error}") from None


def _decode_chain(value: str, decoder_names: tuple[str, ...]) -> tuple[bytes, ...]:
    """Apply the decoders in order, and then the limits of a TLS handshake. Raises ValueError."""
    chain = [value.encode()]
    for name in decoder_names:
        chain = [decoded for encoded in chain for decoded in _DECODERS[name](encoded)]
    if sum(map(len, chain)) > CHAIN_BYTES_MAX:
        raise ValueError(f"the chain exceeds {CHAIN_BYTES_MAX} bytes")
    if chain and not has_cheap_public_key(chain[0]):
        raise ValueError("the decoded value is not a certificate with a supported key")
    return tuple(chain)


def _decode_url(value: bytes) -> list[bytes]:
    """Decode percent escapes. A plus is a space only in a PEM label, because AWS does not escape those of base64."""
    return [unquote_to_bytes(value.replace(b"+CERTIFICATE-", b" CERTIFICATE-"))]


def _decode_base64(value: bytes) -> list[bytes]:
    """Decode a comma-separated list, whose items may be enclosed in colons (RFC 9440)."""
    try:
        return [b64decode(item.strip(b":"), validate=True) for item in b"".join(value.split()).split(b",")]
    except ValueError:
        raise ValueError("the listener's decoders expect base64") from None


def _decode_pem(value: bytes) -> list[bytes]:
    blocks = parse_pem_blocks(value.decode("latin-1"))
    if not blocks:
        raise ValueError("the listener's decoders expect PEM")
    return [block.der for block in blocks]


def _decode_envoy(value: bytes) -> list[bytes]:
    """Return the PEM in Envoy's `X-Forwarded-Client-Cert`. Of several elements, the first may be the client's own."""
    if _ENVOY_ELEMENT.fullmatch(value) is None:
        raise ValueError("the listener's decoders expect one element in Envoy's text format, as from SANITIZE_SET")
    pems = [text.strip(b'"') for key, text in _ENVOY_PAIR.findall(value) if key.lower() in {b"cert", b"chain"}]
    chain = max(pems, key=len, default=b"")
    # Envoy does not quote a certificate's SANs, so one of them could add a pair with another client's certificate.
    if not all(map(chain.startswith, pems)):
        raise ValueError("Cert and Chain start with different certificates")
    return _decode_url(chain) if chain else []


_DECODERS: Final[dict[str, Callable[[bytes], list[bytes]]]] = {
    "URL": _decode_url,
    "BASE64": _decode_base64,
    "DER": _decode_pem,
    "ENVOY": _decode_envoy,
}
