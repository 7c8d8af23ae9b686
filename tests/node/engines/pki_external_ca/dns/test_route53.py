"""The provider `aws-route53`, against a fake that verifies signatures, and against moto."""

import json
from itertools import cycle

import pytest
from support.fakes.public_ca.mount import NAME
from support.fakes.public_ca.route53 import FakeRoute53
from support.fakes.public_ca.zone import ZONE
from support.servers.moto import running_moto

from strongroom_node.sdk.acme.keys import compute_dns_value
from strongroom_node.sdk.cloud.aws.route53 import call_route53, resolve_route53_endpoint

PATH = "config/dns/aws-route53/aws"
RECORD = f"_acme-challenge.{NAME}."


@pytest.fixture
async def route53(mount, monkeypatch):
    async with FakeRoute53() as route53:
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{route53.port}")
        await mount.call("update", PATH, identifiers=f"*.{ZONE},*.other.test", access_key_id="A", secret_access_key="s")
        mount.ca.validate = lambda _type, name, _token, key_authorization: route53.has_visible_value(
            f"_acme-challenge.{name}", compute_dns_value(key_authorization)
        )
        yield route53


async def test_order_waits_for_the_change_and_keeps_foreign_records(mount, route53):
    route53.records = {RECORD: ("300", ['"foreign"']), f"_acme-challenge.z.{ZONE}.": ("5", ['"next"'])}
    records = dict(route53.records)
    route53.is_in_sync = False
    status = await mount.order(NAME, f"a.{ZONE}")
    assert "not all name servers of Route 53" in status["last_error"]
    assert len(route53.records[f"_acme-challenge.a.{ZONE}."][1]) == 1
    route53.is_in_sync = True
    await mount.run(60)
    assert (len(mount.ca.certificates), route53.records) == (1, records)


async def test_value_of_a_concurrent_writer_is_not_lost(mount, route53):
    def add_foreign_value():
        route53.before_change = lambda: None
        route53.records[RECORD] = ("60", ['"foreign"'])

    route53.before_change = add_foreign_value
    assert (await mount.order())["order_status"] == "completed"
    assert route53.records == {RECORD: ("60", ['"foreign"'])}


async def test_large_order_progresses_although_each_burst_is_throttled(mount, route53):
    await mount.call("update", PATH, hosted_zone_id="ZPUBLIC", secret_access_key="s")
    route53.is_throttled = cycle([False] * 5 + [True]).__next__
    status = await mount.order(*(f"host{number}.{ZONE}" for number in range(12)), seconds=120)
    assert (status["order_status"], route53.records) == ("completed", {})


async def test_failure_is_reported_in_the_order(mount, route53):
    await mount.call("update", "role/web", allowed_domains=f"{ZONE},other.test")
    assert "no public hosted zone" in (await mount.order("a.other.test"))["last_error"]
    route53.change_id = "../hostedzone"
    assert "invalid ID" in (await mount.order())["last_error"]
    await mount.call("update", PATH, hosted_zone_id="/hostedzone/ZMISSING", secret_access_key="s")
    assert "NoSuchHostedZone" in (await mount.order())["last_error"]
    route53.change_id = "<"
    await mount.call("update", PATH, hosted_zone_id="ZPUBLIC", secret_access_key="s")
    assert "responded to ChangeResourceRecordSets with status 200" in (await mount.order(f"a.{ZONE}"))["last_error"]
    await route53.close()
    assert "AWS is unreachable" in (await mount.order())["last_error"]


@pytest.mark.parametrize(
    ("region", "host", "signing_region"),
    [
        ("eu-west-1", "route53.amazonaws.com", "us-east-1"),
        ("cn-north-1", "route53.amazonaws.com.cn", "cn-northwest-1"),
        ("us-gov-east-1", "route53.us-gov.amazonaws.com", "us-gov-west-1"),
        ("us-iso-west-1", "route53.c2s.ic.gov", "us-iso-east-1"),
    ],
)
def test_each_partition_has_one_endpoint(region, host, signing_region, monkeypatch):
    monkeypatch.delenv("AWS_ENDPOINT_URL", raising=False)
    assert resolve_route53_endpoint(region) == (f"https://{host}", signing_region)


@pytest.mark.integration
async def test_assumed_role_changes_a_zone_of_moto(mount, monkeypatch):
    with running_moto() as moto:
        monkeypatch.setenv("AWS_ENDPOINT_URL", moto.address)
        statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "*"}}
        trust = json.dumps({"Statement": [statement | {"Condition": {"StringEquals": {"sts:ExternalId": "shop"}}}]})
        arn = moto.call("iam", "CreateRole", RoleName="dns", AssumeRolePolicyDocument=trust).findtext(".//{*}Arn")
        keys = moto.admin
        body = f"<CreateHostedZoneRequest><Name>{ZONE}</Name><CallerReference>1</CallerReference></CreateHostedZoneRequest>"
        await call_route53(keys, "us-east-1", "CreateHostedZone", "hostedzone", body.encode(), mount.node.time)
        fields = {"access_key_id": keys.access_key, "secret_access_key": keys.secret_key, "identifiers": NAME}
        await mount.call("update", PATH, **fields, assume_role_arn=arn, external_id="shop")

        async def read_zone():
            zones = await call_route53(keys, "us-east-1", "List", "hostedzonesbyname", None, mount.node.time)
            target = zones.findtext(".//{*}Id").lstrip("/") + "/rrset"
            records = await call_route53(keys, "us-east-1", "List", target, None, mount.node.time)
            return [value.text for value in records.iterfind(".//{*}Value")]

        async def validate(_type, _name, _token, key_authorization):
            return f'"{compute_dns_value(key_authorization)}"' in await read_zone()

        mount.ca.validate = validate
        values = await read_zone()
        status = await mount.order()
        assert (status["order_status"], status["last_error"], await read_zone()) == ("completed", "", values)
