"""A certificate chain in the header formats of proxies that terminate TLS."""

import ssl
from base64 import b64encode
from urllib.parse import quote, quote_plus


def encode_pem(chain):
    return "".join(map(ssl.DER_cert_to_PEM_cert, chain))


def encode_base64(chain):
    return ",".join(b64encode(der).decode() for der in chain)


def encode_nginx(chain):
    return quote(encode_pem(chain), safe="")


def encode_rfc_9440(chain):
    return ",".join(f":{encode_base64([der])}:" for der in chain)


def encode_envoy(chain):
    return f'Hash=ab;Cert="{encode_nginx(chain[:1])}";Chain="{encode_nginx(chain)}";Subject="CN=a,O=\\"b;\\"";URI='


VAULT_FORMATS = {
    "nginx": ("URL,DER", lambda chain: ",".join(encode_nginx([der]) for der in chain)),
    "query escapes": ("URL,DER", lambda chain: ",".join(quote_plus(encode_pem([der])) for der in chain)),
    "Traefik": ("BASE64", encode_base64),
    "Traefik 2.8": ("URL,BASE64", lambda chain: quote(encode_base64(chain), safe=",")),
    "RFC 9440": ("BASE64", encode_rfc_9440),
    "PEM in base64": ("BASE64,DER", lambda chain: encode_base64(encode_pem([der]).encode() for der in chain)),
}
OPENBAO_FORMATS = {
    "no decoder": ("", encode_base64),
    "URL": ("URL", lambda chain: quote(encode_base64(chain), safe="")),
    "PEM": ("URL,PEM", encode_nginx),
    "RFC9440": ("RFC9440", encode_rfc_9440),
    "Envoy": ("Envoy,PEM", encode_envoy),
}
FORMATS = {
    **VAULT_FORMATS,
    **OPENBAO_FORMATS,
    "AWS": ("url, der", lambda chain: quote(encode_pem(chain), safe="+=/")),
    "Apache": ("DER", lambda chain: encode_pem(chain).replace("\n", " ")),
    "Envoy alone": ("Envoy", encode_envoy),
}
"""Each format's decoders, and the function that encodes a list of certificates in DER."""
