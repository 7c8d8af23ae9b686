"""Challenge validation: http-01 and dns-01 (RFC 8555, section 8), and tls-alpn-01 (RFC 8737)."""

import asyncio
import hashlib
import socket
import ssl
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass
from typing import Any, Final, NamedTuple
from urllib.parse import urljoin, urlsplit

import h11
from cryptography import x509
from cryptography.hazmat import asn1

from strongroom_node.engines.pki.acme.problems import ACMEProblem
from strongroom_node.engines.pki.acme.records import Config, Identifier
from strongroom_node.engines.pki.acme.targets import is_allowed_validation_target
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, ensure_parsed
from strongroom_node.sdk.names.hosts import HOST_CHARACTERS_MAX, parse_ip_address
from strongroom_node.sdk.namespace import CURRENT_NAMESPACE_ID
from strongroom_node.sdk.parsing.encoding import encode_base64url

ATTEMPTS_MAX: Final = 2
RETRY_DELAY_SECONDS: Final = 5.0
"""Delay between attempts: a web server may need time to serve a new file, and a name server a new record."""
ATTEMPT_TIMEOUT_SECONDS: Final = 5.0
REDIRECTS_MAX: Final = 5
ADDRESSES_MAX: Final = 32
"""Maximum IP addresses per DNS name that are checked against the configured ranges.

The limit is needed because the domain's owner can publish any number of addresses.
"""
BODY_BYTES_MAX: Final = 512
_HEADER_BYTES_MAX: Final = 128 << 10
"""Fits a site's cookies and security policies, and takes 8 MiB for all validations of a namespace."""
_LINES_MAX: Final = 1024
"""Each line is parsed on the event loop, and the bytes alone would allow 40,000."""
VALIDATIONS_MAX: Final = 64
VALIDATIONS_PER_ADDRESS_MAX: Final = 4
"""Maximum concurrent validations in a namespace, in total and per client address.

The limits are needed because an unresponsive host keeps a validation in flight until it times out.
"""

HTTP_PORT: Final = 80
TLS_PORT: Final = 443
_REQUEST_HEADERS: Final = ((b"Connection", b"close"), (b"User-Agent", b"Strongroom-ACME"), (b"Accept", b"*/*"))
_ALPN: Final = "acme-tls/1"
_ACME_IDENTIFIER_OID: Final = x509.ObjectIdentifier("1.3.6.1.5.5.7.1.31")

_in_flight: Final[dict[str, Counter[str]]] = {}
"""The validations in flight, by namespace ID and client address."""


class ChallengeProof(NamedTuple):
    """The token of a challenge and its key authorization: the token plus the account key's thumbprint."""

    token: str
    key_authorization: str


async def validate_challenge(
    challenge_type: str, identifier: Identifier, proof: ChallengeProof, config: Config, client_address: str
) -> None:
    """Validate a challenge, retrying once. Raise ACMEProblem, which never includes the host's response body."""
    namespace_id = CURRENT_NAMESPACE_ID.get()
    in_flight = _in_flight.setdefault(namespace_id, Counter())
    if in_flight.total() >= VALIDATIONS_MAX or in_flight[client_address] >= VALIDATIONS_PER_ADDRESS_MAX:
        raise ACMEProblem("rateLimited", "too many validations are in progress; try again later")
    in_flight[client_address] += 1
    try:
        for attempt in range(ATTEMPTS_MAX):
            try:
                async with asyncio.timeout(ATTEMPT_TIMEOUT_SECONDS):
                    await _VALIDATORS[challenge_type](identifier.value, proof, config)
            except (ACMEProblem, TimeoutError, OSError, ssl.SSLError) as error:
                if attempt == ATTEMPTS_MAX - 1:
                    raise _convert_to_problem(error, identifier.value) from None
                await asyncio.sleep(RETRY_DELAY_SECONDS)
            else:
                return
    finally:
        in_flight[client_address] -= 1
        if not in_flight[client_address]:
            del in_flight[client_address]
        if not in_flight:
            del _in_flight[namespace_id]


def _convert_to_problem(error: Exception, name: str) -> ACMEProblem:
    if isinstance(error, ACMEProblem):
        return error
    if isinstance(error, ssl.SSLError):
        return ACMEProblem("tls", f"the TLS handshake with {name} failed or did not meet the challenge's requirements")
    if isinstance(error, TimeoutError):
        return ACMEProblem("connection", f"{name} did not respond within {ATTEMPT_TIMEOUT_SECONDS:.0f} seconds")
    return ACMEProblem("connection", f"cannot connect to {name}")


# --- name resolution and connections


async def resolve_allowed_addresses(name: str, config: Config) -> list[str]:
    """Return the IP addresses of a name that validation may connect to. Raise ACMEProblem if there are none."""
    if parse_ip_address(name) is not None:
        candidates: Sequence[str] = [name]
    elif config.dns_resolver:
        candidates = [*await _query_dns(name, "A", config), *await _query_dns(name, "AAAA", config)]
    else:
        candidates = await _resolve_with_system(name)
    if not candidates:
        raise ACMEProblem("dns", f"{name} did not resolve to an IP address")
    ranges = (config.validation_cidrs, config.challenge_permitted_ip_ranges, config.challenge_excluded_ip_ranges)
    allowed = [
        address
        for address in list(dict.fromkeys(candidates))[:ADDRESSES_MAX]
        if is_allowed_validation_target(address, *ranges)
    ]
    if not allowed:
        raise ACMEProblem(
            "connection",
            f"{name} resolves only to addresses that are not permitted for challenge validation; see validation_cidrs, "
            "challenge_permitted_ip_ranges and challenge_excluded_ip_ranges in config/acme",
        )
    return allowed


async def _resolve_with_system(name: str) -> list[str]:
    """Resolve a name with the system resolver.

    The search list applies only if the absolute name does not exist. In Kubernetes, the search list would
    otherwise come first and resolve `shop.dev` in the namespace `dev`, whose owner could then get a certificate for
    another party's domain.
    """
    loop = asyncio.get_running_loop()
    for query_name in (f"{name}.", name) if "." in name.rstrip(".") else (name,):
        try:
            entries = await loop.getaddrinfo(query_name, None, type=socket.SOCK_STREAM)
        except UnicodeError:  # not a valid name
            continue
        except OSError as error:
            if error.errno == socket.EAI_AGAIN:
                raise ACMEProblem("dns", f"the DNS query for {name} failed: no usable response") from None
            if error.errno != socket.EAI_NONAME:
                break  # the name has no address
            continue
        return [str(entry[4][0]) for entry in entries]
    return []


async def _query_dns(name: str, record_type: str, config: Config) -> list[str]:
    """Query DNS records of one type and return them as strings. Raise ACMEProblem if the query fails."""
    await import_in_thread("dns.asyncresolver")
    import dns.asyncresolver  # noqa: PLC0415  -- preloaded above; needed only for validation
    import dns.exception  # noqa: PLC0415

    try:
        resolver = dns.asyncresolver.Resolver(configure=not config.dns_resolver)
        if config.dns_resolver:
            host, _, port = config.dns_resolver.rpartition(":")
            resolver.nameservers, resolver.port = [host.strip("[]")], int(port)
        dns_response = await resolver.resolve(
            f"{name}.", record_type, raise_on_no_answer=False, lifetime=ATTEMPT_TIMEOUT_SECONDS
        )
    except dns.resolver.NXDOMAIN:
        return []
    except (dns.exception.DNSException, ValueError) as error:  # ValueError: invalid resolver settings
        # The error's own message has the resolver's address, which an ACME client must not learn.
        raise ACMEProblem("dns", f"the DNS query for {name} failed: {type(error).__name__}") from None
    if record_type == "TXT":
        return [b"".join(record.strings).decode(errors="replace") for record in dns_response]
    return [record.address for record in dns_response]


@asynccontextmanager
async def _connect_to_host(
    name: str, port: int, config: Config, tls: ssl.SSLContext | None = None
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Connect to a checked IP address. The name is not resolved again, which prevents DNS rebinding."""
    address = (await resolve_allowed_addresses(name, config))[0]
    server_name = name if tls is not None else None
    reader, writer = await asyncio.open_connection(
        address, port, ssl=tls, server_hostname=server_name, limit=_HEADER_BYTES_MAX
    )
    with closing(writer):
        yield reader, writer


def _create_unverified_context(protocols: Sequence[str] = ()) -> ssl.SSLContext:
    """Create a TLS context without certificate verification: the applicant has no trusted certificate yet."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if protocols:
        context.set_alpn_protocols(list(protocols))
    return context


# --- challenge types


@dataclass
class _HTTPResponse:
    """The parts of an HTTP response that validation needs. The status is 0 if no complete head arrived."""

    status: int = 0
    location: str = ""
    body: bytes = b""


async def _validate_http_01(name: str, proof: ChallengeProof, config: Config) -> None:
    """Check that the web server returns the key authorization at the challenge URL."""
    url = f"http://{f'[{name}]' if ':' in name else name}/.well-known/acme-challenge/{proof.token}"
    for _ in range(REDIRECTS_MAX + 1):
        response = await _fetch_url(url, config)
        if response.status // 100 == 3 and response.location:
            try:
                url = urljoin(url, response.location)
            except ValueError:
                raise ACMEProblem("connection", f"{name} redirects to a malformed URL") from None
            continue
        if response.status != 200 or response.body.strip() != proof.key_authorization.encode():
            raise ACMEProblem(
                "incorrectResponse", f"{name} responded with status {response.status} and without the key authorization"
            )
        return
    raise ACMEProblem("connection", f"{name} redirects more than {REDIRECTS_MAX} times")


async def _fetch_url(url: str, config: Config) -> _HTTPResponse:
    """Fetch a URL over HTTP or HTTPS, on the scheme's default port only."""
    try:
        url_parts = urlsplit(url)
        default_port = {"http": HTTP_PORT, "https": TLS_PORT}[url_parts.scheme]
        has_default_port, host = url_parts.port in {None, default_port}, url_parts.hostname or ""
        path = f"{url_parts.path or '/'}{'?' if url_parts.query else ''}{url_parts.query}".encode("ascii")
    except KeyError, ValueError:
        has_default_port, host, path, default_port = False, "", b"", 0
    if not has_default_port or not host or url_parts.username is not None or b" " in path:
        raise ACMEProblem("connection", "the redirect target is not an HTTP or HTTPS URL on the default port")
    host_header = _encode_host_header(host)
    tls = _create_unverified_context() if url_parts.scheme == "https" else None
    async with _connect_to_host(host, default_port, config, tls) as (reader, writer):
        connection = h11.Connection(h11.CLIENT, max_incomplete_event_size=_HEADER_BYTES_MAX)
        try:
            headers = [(b"Host", host_header), *_REQUEST_HEADERS]
            writer.write(connection.send(h11.Request(method="GET", target=path, headers=headers)))
            return await _read_response(connection, reader)
        except h11.ProtocolError:
            raise ACMEProblem("connection", f"{host} did not send a valid HTTP response") from None


def _encode_host_header(host: str) -> bytes:
    """Encode a URL's host. Raises ACMEProblem.

    A redirect can name a host of any length, which takes quadratic time to parse and is stored in a challenge's error.
    """
    if len(host.removesuffix(".")) <= HOST_CHARACTERS_MAX:
        with suppress(UnicodeError):
            return (f"[{host}]" if ":" in host else host).encode("idna")
    raise ACMEProblem("connection", "the redirect target has an invalid host name")


async def _read_response(connection: h11.Connection, reader: asyncio.StreamReader) -> _HTTPResponse:
    """Read a response until it ends, the server closes or a size limit is reached. Raises h11.ProtocolError."""
    response = _HTTPResponse()
    bytes_read = 0
    lines_read = 0
    while len(response.body) < BODY_BYTES_MAX and lines_read <= _LINES_MAX:
        match connection.next_event():
            case h11.NEED_DATA if bytes_read < _HEADER_BYTES_MAX and (chunk := await reader.read(4096)):
                bytes_read += len(chunk)
                lines_read += chunk.count(b"\n")
                connection.receive_data(chunk)
            case h11.InformationalResponse():
                pass
            case h11.Response() as head:
                response.status = head.status_code
                response.location = dict(head.headers).get(b"location", b"").decode("latin-1")
            case h11.Data(data=data):
                response.body += data[: BODY_BYTES_MAX - len(response.body)]
            case _:
                break
    return response


async def _validate_dns_01(name: str, proof: ChallengeProof, config: Config) -> None:
    """Check that a TXT record holds the digest of the key authorization."""
    expected = encode_base64url(hashlib.sha256(proof.key_authorization.encode()).digest())
    if expected not in await _query_dns(f"_acme-challenge.{name}", "TXT", config):
        raise ACMEProblem("incorrectResponse", f"_acme-challenge.{name} has no TXT record that matches the challenge")


async def _validate_tls_alpn_01(name: str, proof: ChallengeProof, config: Config) -> None:
    """Check that the certificate served for ALPN `acme-tls/1` holds the digest of the key authorization."""
    async with _connect_to_host(name, TLS_PORT, config, _create_unverified_context([_ALPN])) as (_, writer):
        session = writer.get_extra_info("ssl_object")
        peer_der, protocol = session.getpeercert(binary_form=True), session.selected_alpn_protocol()
    if protocol != _ALPN or not peer_der or not _is_challenge_certificate(peer_der, name, proof):
        raise ACMEProblem("incorrectResponse", f"{name} presented no certificate that matches the challenge")


def _is_challenge_certificate(der: bytes, name: str, proof: ChallengeProof) -> bool:
    try:
        extensions: Any = ensure_parsed(x509.load_der_x509_certificate(der)).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        acme_extension = extensions.get_extension_for_oid(_ACME_IDENTIFIER_OID)
        digest = bytes(asn1.decode_der(asn1.TLV, acme_extension.value.value).data)
    except (x509.ExtensionNotFound, *PARSE_ERRORS):
        return False
    is_digest_correct = digest == hashlib.sha256(proof.key_authorization.encode()).digest()
    return is_digest_correct and acme_extension.critical and [str(san.value).lower() for san in names] == [name.lower()]


_VALIDATORS: Final = {"http-01": _validate_http_01, "dns-01": _validate_dns_01, "tls-alpn-01": _validate_tls_alpn_01}
