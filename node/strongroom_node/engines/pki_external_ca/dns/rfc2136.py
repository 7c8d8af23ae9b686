"""Dynamic DNS updates (RFC 2136) with TSIG (RFC 8945), as BIND, Knot and PowerDNS accept them.

Queries are signed too, because a server with several views may select one by the key.
"""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final
from urllib.parse import urlsplit

import dns.asyncquery
import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.rcode
import dns.rdataclass
import dns.tsig
import dns.update
from dns.rdatatype import RdataType

from strongroom_node.engines.pki_external_ca.dns.client import DNSFailed, Obstacle, ProviderConfig
from strongroom_node.engines.pki_external_ca.records import TXTRecord
from strongroom_node.sdk.diagnosis.connection_errors import describe_connection_error
from strongroom_node.sdk.names.hosts import parse_ip_address
from strongroom_node.sdk.system import SystemView

TSIG_ALGORITHMS: Final = ("hmac-sha256", "hmac-sha384", "hmac-sha512", "hmac-sha224", "hmac-sha1")
DNS_PORT: Final = 53
QUERY_TIMEOUT_SECONDS: Final = 5.0
"""Half of the time that `sdk/tasks.py` allows for an external change."""
NAME_SERVERS_MAX: Final = 13
ADDRESSES_PER_SERVER_MAX: Final = 4


class RFC2136Config(ProviderConfig, frozen=True, kw_only=True, omit_defaults=True):
    """A zone's primary name server, and the key that may update it."""

    nameserver: str = ""
    tsig_key_name: str = ""
    tsig_secret: str = ""
    tsig_algorithm: str = "hmac-sha256"

    def split_address(self) -> tuple[str, int]:
        """Return the host and the port of `nameserver`. Raises ValueError."""
        if parse_ip_address(self.nameserver) is not None:
            return self.nameserver, DNS_PORT
        parts = urlsplit(f"//{self.nameserver}")
        if not parts.hostname or parts.netloc != self.nameserver or "@" in parts.netloc or parts.port == 0:
            raise ValueError("not a host with an optional port")
        return parts.hostname, parts.port or DNS_PORT

    def __repr__(self) -> str:
        """Omit the secret."""
        return f"<RFC2136Config {self.nameserver}>"


class RFC2136Client:
    """Sends updates to the primary, and queries all name servers of the zone."""

    def __init__(self, config: RFC2136Config, system: SystemView) -> None:
        self._config = config
        self._system = system
        self._host, self._port = config.split_address()
        self._primary_address = ""
        self._zones: dict[str, dns.name.Name] = {}
        self._key = None
        if config.tsig_key_name:
            self._key = dns.tsig.Key(config.tsig_key_name, config.tsig_secret, config.tsig_algorithm)

    async def find_cname(self, name: str) -> str | None:
        """Query the primary, which cannot tell for a name outside its zones."""
        response = await self._query_primary(name, RdataType.CNAME)
        if not _is_authoritative(response):
            return None
        records = _list_records(response, dns.name.from_text(name), RdataType.CNAME)
        return next((each.target.to_text(omit_final_dot=True).lower() for each in records), "")

    async def add_value(self, record: TXTRecord) -> str:
        """Add the value. There is no receipt."""
        update = dns.update.UpdateMessage(await self._find_zone(record.name))
        update.add(f"{record.name}.", int(self._config.ttl), RdataType.TXT, f'"{record.value}"')
        await self._send_update(update, record)
        return ""

    async def remove_value(self, record: TXTRecord) -> None:
        """Remove the value."""
        update = dns.update.UpdateMessage(await self._find_zone(record.name))
        update.delete(f"{record.name}.", RdataType.TXT, f'"{record.value}"')
        await self._send_update(update, record)

    async def find_propagation_obstacle(self, record: TXTRecord) -> Obstacle | None:
        """Query the primary and every server of the zone's NS records."""
        if not _has_value(await self._query_primary(record.name, RdataType.TXT), record):
            await self._system.require_active()
            await self.add_value(record)  # another order with the same challenge may have removed it
            return Obstacle(f"{self._config.nameserver} does not serve {record.name}; is it a CNAME or delegated?")
        zone = await self._find_zone(record.name)
        response = await self._query_primary(zone.to_text(omit_final_dot=True), RdataType.NS)
        servers = [each.target for each in _list_records(response, zone, RdataType.NS)][:NAME_SERVERS_MAX]
        addresses = [await self._resolve_server(server, zone) for server in servers]
        results = await asyncio.gather(*(self._check_server(each, record) for each in addresses))
        for result, problem in ((False, "does not yet have"), (None, "does not respond to queries for")):
            if result in results:
                server = servers[results.index(result)].to_text(omit_final_dot=True)
                return Obstacle(f"the name server {server} {problem} the TXT record {record.name}", result is None)
        return None

    async def _check_server(self, addresses: list[str], record: TXTRecord) -> bool | None:
        """Return whether all addresses of a server that respond have the value, or None if none responds."""
        if self._primary_address in addresses:
            return True
        responses = await asyncio.gather(*(self._query_secondary(address, record.name) for address in addresses))
        results = [_has_value(response, record) for response in responses if response is not None]
        return all(results) if results else None

    async def _query_secondary(self, address: str, name: str) -> dns.message.Message | None:
        """Query with the key, which may select the public view, and without it if the server does not accept it."""
        response = None if self._key is None else await _query_txt(address, name, self._key)
        return response or await _query_txt(address, name, None)

    async def _resolve_server(self, server: dns.name.Name, zone: dns.name.Name) -> list[str]:
        host = server.to_text(omit_final_dot=True)
        addresses = []
        for record_type in (RdataType.A, RdataType.AAAA) if server.is_subdomain(zone) else ():
            response = await self._query_primary(host, record_type)
            addresses += [each.address for each in _list_records(response, server, record_type)]
        if not addresses:
            with suppress(OSError, UnicodeError):
                addresses = await _resolve_host(host)
        return addresses[:ADDRESSES_PER_SERVER_MAX]

    async def _find_zone(self, name: str) -> dns.name.Name:
        """Return the nearest ancestor of a name for which the primary has a SOA record."""
        candidate = name
        while name not in self._zones:
            if not candidate:
                raise DNSFailed(f"the name server {self._config.nameserver} has no zone for {name}")
            response = await self._query_primary(candidate, RdataType.SOA)
            if _list_records(response, zone := dns.name.from_text(candidate), RdataType.SOA):
                self._zones[name] = zone
            candidate = candidate.partition(".")[2]
        return self._zones[name]

    async def _query_primary(self, name: str, record_type: RdataType) -> dns.message.Message:
        with self._translate_errors():
            return await self._send(dns.message.make_query(f"{name}.", record_type, flags=0))

    async def _send_update(self, update: dns.update.UpdateMessage, record: TXTRecord) -> None:
        with self._translate_errors():
            response = await self._send(update)
        if response.rcode() != dns.rcode.NOERROR:
            raise DNSFailed(
                f"the name server {self._config.nameserver} rejected the update of {record.name} with "
                f"{dns.rcode.to_text(response.rcode())}: check that the TSIG key may change its TXT records"
            )

    async def _send(self, message: dns.message.Message) -> dns.message.Message:
        if self._key is not None:
            message.use_tsig(self._key)
        addresses = [self._primary_address] if self._primary_address else await _resolve_host(self._host)
        for address in addresses[:-1]:
            with suppress(OSError, dns.exception.Timeout):
                return await self._send_to(message, address)
        return await self._send_to(message, addresses[-1])

    async def _send_to(self, message: dns.message.Message, address: str) -> dns.message.Message:
        response = await dns.asyncquery.tcp(message, address, QUERY_TIMEOUT_SECONDS, self._port)
        self._primary_address = address
        return response

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        server = f"the name server {self._config.nameserver}"
        try:
            yield
        except dns.tsig.PeerBadTime, dns.tsig.BadTime:
            raise DNSFailed(f"the clock of {server} differs from ours by more than five minutes") from None
        except dns.tsig.PeerError, dns.tsig.BadSignature:
            raise DNSFailed(f"{server} rejected the TSIG key: check its name, secret and algorithm") from None
        except (OSError, EOFError, dns.exception.Timeout) as error:
            reason = "timed out" if isinstance(error, dns.exception.Timeout) else describe_connection_error(error)
            raise DNSFailed(f"{server} is unreachable over TCP: {reason}") from None
        except (dns.exception.DNSException, UnicodeError) as error:
            raise DNSFailed(f"the exchange with {server} failed: {type(error).__name__}") from None


async def _resolve_host(host: str) -> list[str]:
    if parse_ip_address(host) is not None:
        return [host]
    async with asyncio.timeout(QUERY_TIMEOUT_SECONDS):
        entries = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return [str(entry[4][0]) for entry in entries]


async def _query_txt(address: str, name: str, key: dns.tsig.Key | None) -> dns.message.Message | None:
    """Return a server's response about a TXT record, or None if the CA's resolver would skip that server too."""
    query = dns.message.make_query(f"{name}.", RdataType.TXT, use_edns=0, flags=0)
    if key is not None:
        query.use_tsig(key)
    try:
        response, _ = await dns.asyncquery.udp_with_fallback(query, address, QUERY_TIMEOUT_SECONDS, DNS_PORT)
    except OSError, EOFError, dns.exception.DNSException:
        return None
    return response if _is_authoritative(response) else None


def _is_authoritative(response: dns.message.Message) -> bool:
    return bool(response.flags & dns.flags.AA) and response.rcode() in {dns.rcode.NOERROR, dns.rcode.NXDOMAIN}


def _list_records(response: dns.message.Message, name: dns.name.Name, record_type: RdataType) -> list[Any]:
    return list(response.get_rrset(response.answer, name, dns.rdataclass.IN, record_type) or ())


def _has_value(response: dns.message.Message, record: TXTRecord) -> bool:
    values = _list_records(response, dns.name.from_text(record.name), RdataType.TXT)
    return any(b"".join(value.strings) == record.value.encode() for value in values)
