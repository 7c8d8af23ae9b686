"""A zone's primary, which accepts updates with TSIG (RFC 2136), and its secondary, and the node's resolver."""

import asyncio
from collections import defaultdict
from contextlib import asynccontextmanager

import dns.asyncresolver
import dns.exception
import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import dns.rdataclass
import dns.rdatatype
import dns.rrset
import dns.tsig
from support.servers.hosts.name_server import allocate_loopback_address
from support.servers.loopback import HOST, LoopbackServer
from support.servers.public_ca.zone import TSIG_KEY_NAME, TSIG_SECRET, ZONE

from strongroom_node.engines.pki_external_ca.dns import delegation, rfc2136

_KEY = dns.tsig.Key(TSIG_KEY_NAME, TSIG_SECRET)


def _reject_key(wire, error):
    response = dns.message.make_response(dns.message.from_wire(wire, question_only=True))
    response.use_tsig(_KEY, tsig_error=error)
    response.set_rcode(dns.rcode.NOTAUTH)
    return response


class FakeZone(LoopbackServer, asyncio.DatagramProtocol):
    """The primary listens on TCP, and the secondary on UDP at another address. A recursive query gets the resolver."""

    def __init__(self):
        super().__init__(self._serve_connection)
        self.values = defaultdict(set)
        """The TXT values at the primary, by name."""
        self.secondary_values = self.values
        """Replace it to make the secondary lag."""
        self.cnames = {}
        """The targets by name, also of names in other zones, which only the resolver returns."""
        self.resolver_rcode = dns.rcode.NOERROR
        self.resolved_names = []
        self.has_private_view = False
        """Whether the secondary knows the key, and shows the values only to queries that it has signed."""
        self.secondary_rcode = dns.rcode.NOERROR
        self.is_authoritative = True
        self.update_rcode = dns.rcode.NOERROR
        self.updates = []
        """The name and the value of each change."""
        self.on_update = lambda name, value: None
        self.secondary_address = allocate_loopback_address()

    @property
    def provider_fields(self):
        fields = {"nameserver": f"{HOST}:{self.port}", "tsig_key_name": TSIG_KEY_NAME, "tsig_secret": TSIG_SECRET}
        return fields | {"identifiers": [ZONE, f"*.{ZONE}"]}

    def list_values(self):
        return {name: values for name, values in self.values.items() if values}

    def find_cname(self, name):
        """Return a name's target. A wildcard matches only a name without a TXT record."""
        wildcard = None if self.values.get(name) else self.cnames.get(f"*.{ZONE}")
        return self.cnames.get(name, wildcard if name.endswith(f".{ZONE}") else None)

    def resolve_values(self, name):
        """Return the TXT values that a CA finds."""
        while target := self.find_cname(name):
            name = target
        return self.secondary_values.get(name, ())

    def connection_made(self, transport):
        self._transport = transport

    def datagram_received(self, data, address):
        try:
            request = dns.message.from_wire(data, keyring=_KEY if self.has_private_view else None)
        except dns.exception.DNSException:
            response = _reject_key(data, dns.rcode.BADKEY)
        else:
            if request.flags & dns.flags.RD:
                self._transport.sendto(self._resolve(request).to_wire(), address)
                return
            is_private = self.has_private_view and not request.had_tsig
            response = self._answer(request, {} if is_private else self.secondary_values)
            response.set_rcode(self.secondary_rcode)
        self._transport.sendto(response.to_wire(), address)

    def _resolve(self, request):
        name = request.question[0].name
        self.resolved_names.append(name.to_text(omit_final_dot=True))
        response = dns.message.make_response(request, recursion_available=True)
        target = self.find_cname(self.resolved_names[-1])
        response.set_rcode(self.resolver_rcode or (dns.rcode.NOERROR if target else dns.rcode.NXDOMAIN))
        if response.rcode() == dns.rcode.NOERROR:
            response.answer.append(dns.rrset.from_text(name, 1, "IN", "CNAME", f"{target}."))
        return response

    async def _serve_connection(self, reader, writer):
        wire = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
        try:
            request = dns.message.from_wire(wire, keyring=_KEY)
        except dns.exception.DNSException:
            response = _reject_key(wire, dns.rcode.BADSIG)
        else:
            is_update = request.opcode() == dns.opcode.UPDATE
            response = self._update(request) if is_update else self._answer(request, self.values)
        writer.write(response.to_wire(prepend_length=True))

    def _update(self, request):
        response = dns.message.make_response(request)
        response.set_rcode(self.update_rcode if request.had_tsig else dns.rcode.REFUSED)
        for records in request.update if response.rcode() == dns.rcode.NOERROR else ():
            assert records.rdtype == dns.rdatatype.TXT
            assert records.deleting in {None, dns.rdataclass.NONE}, "the update would delete all values"
            name, value = records.name.to_text(omit_final_dot=True), records[0].strings[0].decode()
            self.updates.append((name, value))
            self.on_update(name, value)
            (self.values[name].discard if records.deleting else self.values[name].add)(value)
        return response

    def _answer(self, request, values):
        question = request.question[0]
        name, record_type = question.name.to_text(omit_final_dot=True), question.rdtype.name
        records = {
            (ZONE, "SOA"): [f"ns1.{ZONE}. hostmaster.{ZONE}. 1 1 1 1 1"],
            (ZONE, "NS"): [f"ns1.{ZONE}.", f"ns2.{ZONE}."],
            (f"ns1.{ZONE}", "A"): [HOST],
            (f"ns2.{ZONE}", "A"): [self.secondary_address],
            (name, "CNAME"): [f"{target}."] if (target := self.find_cname(name)) else [],
            (name, "TXT"): [f'"{value}"' for value in values.get(name, ())],
        }.get((name, record_type))
        response = dns.message.make_response(request)
        if not f".{name}".endswith(f".{ZONE}"):
            response.set_rcode(dns.rcode.REFUSED)
            return response
        response.flags |= dns.flags.AA if self.is_authoritative else 0
        if records:
            response.answer.append(dns.rrset.from_text_list(question.name, 1, "IN", record_type, records))
        return response


@asynccontextmanager
async def running_fake_zone(monkeypatch):
    """Run both servers, and make the engine query secondaries at that port instead of 53, and no other resolver."""
    async with FakeZone() as zone:
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_datagram_endpoint(lambda: zone, (zone.secondary_address, 0))
        monkeypatch.setattr(rfc2136, "DNS_PORT", transport.get_extra_info("sockname")[1])
        resolver = dns.asyncresolver.Resolver(configure=False)
        resolver.nameservers = [zone.secondary_address]
        resolver.port = rfc2136.DNS_PORT
        monkeypatch.setattr(delegation, "create_resolver", lambda: resolver)
        try:
            yield zone
        finally:
            transport.close()
            await asyncio.sleep(0)
