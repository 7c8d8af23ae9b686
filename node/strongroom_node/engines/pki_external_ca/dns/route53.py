"""Amazon Route 53.

It replaces a record only with all its values. A batch that deletes the values that we read, and creates the new ones,
fails if another writer was faster, so no foreign value is lost.

Source: https://docs.aws.amazon.com/Route53/latest/APIReference/API_ChangeResourceRecordSets.html
"""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple
from urllib.parse import quote
from xml.etree import ElementTree as ET

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.engines.pki_external_ca.dns.client import DNSFailed, Obstacle, ProviderConfig
from strongroom_node.engines.pki_external_ca.records import TXTRecord
from strongroom_node.sdk.cloud.aws.client import (
    AWS,
    AWSErrorResponse,
    describe_aws_error,
    load_node_credentials,
    parse_temporary_credentials,
    resolve_endpoint,
)
from strongroom_node.sdk.cloud.aws.route53 import call_route53
from strongroom_node.sdk.errors import UpstreamFailed
from strongroom_node.sdk.system import SystemView

ID_PATTERN: Final = re.compile(r"(?:/hostedzone/|/change/)?([A-Za-z0-9]{1,64})")
"""The ID of a zone or a change, which becomes part of a URL."""
_NAMESPACE: Final = "https://route53.amazonaws.com/doc/2013-04-01/"


class Route53Config(ProviderConfig, frozen=True, kw_only=True, omit_defaults=True):
    """A hosted zone, and the credentials that may change it. Without keys, the node's own are used."""

    hosted_zone_id: str = ""
    region: str = "us-east-1"
    access_key_id: str = ""
    secret_access_key: str = ""
    assume_role_arn: str = ""
    external_id: str = ""

    def __repr__(self) -> str:
        """Omit the secret."""
        return f"<Route53Config {self.hosted_zone_id}>"


class _RecordSet(NamedTuple):
    """A TXT record. Its values include their quotes."""

    ttl: str
    values: Sequence[str]


class Route53Client:
    """Changes records through Route 53's API, which also reports when all its name servers have a change."""

    def __init__(self, config: Route53Config, system: SystemView) -> None:
        self._config = config
        self._system = system
        self._keys: AWSKeys | None = None
        self._zone_ids: dict[str, str] = {}

    async def find_cname(self, _name: str, /) -> None:
        """Leave the lookup to the node's resolver. The API allows five calls a second, and a large order needs more."""

    async def add_value(self, record: TXTRecord) -> str:
        """Add the value, and return the ID of the change. A value that exists is written again, to get such an ID."""
        zone_id = await self._find_zone_id(record.name)
        before = await self._read_record(zone_id, record.name)
        values = list(dict.fromkeys([*before.values, f'"{record.value}"']))
        return await self._replace_record(zone_id, record.name, before, values)

    async def remove_value(self, record: TXTRecord) -> None:
        """Remove the value."""
        zone_id = await self._find_zone_id(record.name)
        before = await self._read_record(zone_id, record.name)
        values = [value for value in before.values if value != f'"{record.value}"']
        if values != before.values:
            await self._replace_record(zone_id, record.name, before, values)

    async def find_propagation_obstacle(self, record: TXTRecord) -> Obstacle | None:
        """Check the status of the change."""
        response = await self._call("GetChange", f"change/{record.receipt}")
        is_propagated = response.findtext(".//{*}Status") == "INSYNC"
        return None if is_propagated else Obstacle(f"not all name servers of Route 53 have {record.name} yet")

    async def _find_zone_id(self, name: str) -> str:
        """Return the configured zone, or else the nearest public one."""
        if self._config.hosted_zone_id:
            return _parse_id(self._config.hosted_zone_id)
        domain = name
        while domain:
            if domain not in self._zone_ids:
                self._zone_ids[domain] = await self._fetch_zone_id(domain)
            if self._zone_ids[domain]:
                return self._zone_ids[domain]
            domain = domain.partition(".")[2]
        raise DNSFailed(f"Route 53 has no public hosted zone for {name}: set hosted_zone_id")

    async def _fetch_zone_id(self, domain: str) -> str:
        response = await self._call("ListHostedZonesByName", f"hostedzonesbyname?dnsname={quote(domain)}.")
        for zone in response.iterfind(".//{*}HostedZone"):
            if zone.findtext("{*}Name") == f"{domain}." and zone.findtext(".//{*}PrivateZone", "").lower() != "true":
                return _parse_id(zone.findtext("{*}Id", ""))
        return ""

    async def _read_record(self, zone_id: str, name: str) -> _RecordSet:
        target = f"hostedzone/{zone_id}/rrset?maxitems=1&name={quote(name)}.&type=TXT"
        for record_set in (await self._call("ListResourceRecordSets", target)).iterfind(".//{*}ResourceRecordSet"):
            # The listing starts at our record, or else at the next one.
            if record_set.findtext("{*}Name") == f"{name}." and record_set.findtext("{*}Type") == "TXT":
                values = [value.text or "" for value in record_set.iterfind(".//{*}Value")]
                return _RecordSet(record_set.findtext("{*}TTL", ""), values)
        return _RecordSet(str(int(self._config.ttl)), [])

    async def _replace_record(self, zone_id: str, name: str, before: _RecordSet, values: Sequence[str]) -> str:
        batch = _build_batch(name, before.ttl, {"DELETE": before.values, "CREATE": values})
        response = await self._call("ChangeResourceRecordSets", f"hostedzone/{zone_id}/rrset", batch)
        return _parse_id(response.findtext(".//{*}Id", ""))

    async def _call(self, action: str, target: str, body: bytes | None = None) -> ET.Element:
        try:
            self._keys = self._keys or await self._load_keys()
            return await call_route53(self._keys, self._config.region, action, target, body, self._system.now())
        except AWSErrorResponse as error:
            raise DNSFailed(describe_aws_error(error)) from error
        except UpstreamFailed as error:
            raise DNSFailed(*error.messages) from error

    async def _load_keys(self) -> AWSKeys:
        config = self._config
        if config.access_key_id:
            keys = AWSKeys(config.access_key_id, config.secret_access_key)
        else:
            keys = await load_node_credentials(self._system)
        if not config.assume_role_arn:
            return keys
        parameters = {"RoleArn": config.assume_role_arn, "RoleSessionName": "strongroom-pki-external-ca"}
        parameters |= {"ExternalId": config.external_id} if config.external_id else {}
        url, region = resolve_endpoint("sts", config.region)
        response = await AWS(keys, self._system.now).call("sts", url, region, "AssumeRole", **parameters)
        return parse_temporary_credentials(response)


def _parse_id(text: str) -> str:
    if (match := ID_PATTERN.fullmatch(text)) is None:
        raise DNSFailed("Route 53 returned an invalid ID")
    return match[1]


def _build_batch(name: str, ttl: str, values_by_action: dict[str, Sequence[str]]) -> bytes:
    request = ET.Element("ChangeResourceRecordSetsRequest", xmlns=_NAMESPACE)
    changes = ET.SubElement(ET.SubElement(request, "ChangeBatch"), "Changes")
    for action, values in values_by_action.items():
        if not values:
            continue
        change = ET.SubElement(changes, "Change")
        ET.SubElement(change, "Action").text = action
        record_set = ET.SubElement(change, "ResourceRecordSet")
        for tag, text in (("Name", f"{name}."), ("Type", "TXT"), ("TTL", ttl)):
            ET.SubElement(record_set, tag).text = text
        records = ET.SubElement(record_set, "ResourceRecords")
        for value in values:
            ET.SubElement(ET.SubElement(records, "ResourceRecord"), "Value").text = value
    return ET.tostring(request, "unicode").encode()
