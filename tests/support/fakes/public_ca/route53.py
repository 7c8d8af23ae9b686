"""Route 53 in the test's event loop, with what moto lacks: pending changes, and the checks of a change batch.

Source: https://docs.aws.amazon.com/Route53/latest/APIReference/API_ChangeResourceRecordSets.html
"""

from urllib.parse import parse_qs, urlsplit
from xml.etree import ElementTree as ET

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from support.fakes.public_ca.zone import ZONE
from support.fakes.scripted_http import read_request, respond
from support.servers.loopback import LoopbackServer


def _respond_xml(status, tag, content):
    return respond(status, f'<{tag} xmlns="https://route53.amazonaws.com/doc/2013-04-01/">{content}</{tag}>'.encode())


def _verify_signature(request):
    """Compare a request's signature with that of AWS' SDK, for the secret key `s`."""
    headers = {name: request.get_header(name) for name in ("Host", "X-Amz-Date")}
    unsigned = AWSRequest(request.method, f"http://{headers['Host']}{request.target}", headers, request.body)
    unsigned.context["timestamp"] = headers["X-Amz-Date"]
    signer = SigV4Auth(Credentials("A", "s"), "route53", "us-east-1")
    signature = signer.signature(signer.string_to_sign(unsigned, signer.canonical_request(unsigned)), unsigned)
    assert request.get_header("Authorization").endswith(f"Signature={signature}")


class FakeRoute53(LoopbackServer):
    """Has a private zone, and the public zone `ZPUBLIC`. The name servers have the changes while `is_in_sync`."""

    def __init__(self):
        super().__init__(self._serve_connection)
        self.records = {}
        """The TTL and the quoted values of each TXT record."""
        self.is_in_sync = True
        self.change_id = "/change/C1"
        self.before_change = lambda: None
        self.is_throttled = lambda: False

    def has_visible_value(self, name, value):
        return self.is_in_sync and f'"{value}"' in self.records.get(f"{name}.", ("", []))[1]

    async def _serve_connection(self, reader, writer):
        request, _ = await read_request(reader)
        _verify_signature(request)
        url = urlsplit(request.target)
        path, query = url.path.removeprefix("/2013-04-01/"), parse_qs(url.query)
        if self.is_throttled():
            writer.write(_respond_xml(400, "ErrorResponse", "<Error><Code>Throttling</Code></Error>"))
        elif path == "hostedzonesbyname":
            zone = "<HostedZone><Id>/hostedzone/{}</Id><Name>{}.</Name><Config><PrivateZone>{}</PrivateZone></Config></HostedZone>"
            zones = zone.format("ZPRIVATE", ZONE, "true") + zone.format("ZPUBLIC", ZONE, "false")
            writer.write(_respond_xml(200, "ListHostedZonesByNameResponse", f"<HostedZones>{zones}</HostedZones>"))
        elif path == "change/C1":
            status = "INSYNC" if self.is_in_sync else "PENDING"
            writer.write(_respond_xml(200, "GetChangeResponse", f"<ChangeInfo><Status>{status}</Status></ChangeInfo>"))
        elif path != "hostedzone/ZPUBLIC/rrset":
            writer.write(_respond_xml(404, "ErrorResponse", "<Error><Code>NoSuchHostedZone</Code></Error>"))
        else:
            writer.write(self._change(request.body) if request.method == "POST" else self._list(query["name"][0]))

    def _list(self, start_name):
        content = ""
        for name in sorted(name for name in self.records if name >= start_name)[:1]:
            ttl, values = self.records[name]
            records = "".join(f"<ResourceRecord><Value>{value}</Value></ResourceRecord>" for value in values)
            content = (
                f"<ResourceRecordSet><Name>{name}</Name><Type>TXT</Type><TTL>{ttl}</TTL>{records}</ResourceRecordSet>"
            )
        return _respond_xml(200, "ListResourceRecordSetsResponse", content)

    def _change(self, body):
        self.before_change()
        records = dict(self.records)
        for change in ET.fromstring(body).iterfind(".//{*}Change"):
            name = change.findtext(".//{*}Name")
            record = change.findtext(".//{*}TTL"), [value.text for value in change.iterfind(".//{*}Value")]
            is_deletion = change.findtext("{*}Action") == "DELETE"
            if not record[1] or records.pop(name, None) != (record if is_deletion else None):
                return _respond_xml(400, "InvalidChangeBatch", "<Messages><Message>no match</Message></Messages>")
            records |= {} if is_deletion else {name: record}
        self.records = records
        return _respond_xml(
            200, "ChangeResourceRecordSetsResponse", f"<ChangeInfo><Id>{self.change_id}</Id></ChangeInfo>"
        )
