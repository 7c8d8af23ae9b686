"""The endpoint of `run -aws`, and the program's environment. `tests/interop` has the real SDKs."""

import asyncio
import json
import os
from urllib.parse import urlsplit

import pytest
from botocore.session import Session
from support.broker.bench import Client, abort
from support.broker.issuer import READ_SOURCE, SOURCE, TTL_SECONDS
from support.harness.manual import PROJECT

from strongroom_node.broker.aws import FIXED_VARIABLES, REMOVED_VARIABLES, open_endpoint
from strongroom_node.broker.errors import BrokerFailed
from strongroom_node.cli.launcher.project import parse_project
from strongroom_node.cli.launcher.variables import EnvironmentBuilder


async def start(bench, path=SOURCE) -> dict[str, str | None]:
    session = bench.open_session(bench.reader_token)
    return await bench.stack.enter_async_context(open_endpoint(path, session, warn=bench.notes.append))


async def fetch(bench, variables, *headers):
    url = urlsplit(variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"])
    reader, writer = await asyncio.open_connection(url.hostname, url.port)
    bench.stack.callback(abort, writer)
    headers = headers or [f"Authorization: {variables['AWS_CONTAINER_AUTHORIZATION_TOKEN']}"]
    return await Client(reader, writer, url.netloc).request(f"GET {url.path}", *headers)


async def test_endpoint_serves_one_session_until_two_thirds_of_its_lifetime(bench, issuer):
    variables = await start(bench)
    for seconds, number, expiration in ((0, 1, "08:31:40"), (599, 1, "08:31:40"), (1, 2, "08:41:40")):
        bench.clock.advance(seconds)
        assert json.loads((await fetch(bench, variables)).body) == {
            "AccessKeyId": f"MARKED-access_key-{number}",
            "SecretAccessKey": f"MARKED-secret_key-{number}",
            "Token": f"MARKED-session_token-{number}",
            "Expiration": f"2027-01-15T{expiration}Z",
        }


async def test_caching_proxy_does_not_postpone_the_expiration_of_a_session(bench, issuer):
    await bench.use_caching_proxy()
    variables = await start(bench)
    bench.clock.advance(TTL_SECONDS - 1)
    assert json.loads((await fetch(bench, variables)).body)["Token"] == "MARKED-session_token-2"


async def test_longest_lifetime_has_a_date(bench, issuer):
    issuer.lease_seconds = 0
    issuer.fields = {"ttl": 10**12}
    assert json.loads((await fetch(bench, await start(bench))).body)["Expiration"].startswith("2126-")


@pytest.mark.parametrize("header", ["X-Other: {0}", "Authorization: ", "Authorization: {0}0", "Authorization: é"])
@pytest.mark.guarantee(label="G74")
async def test_endpoint_serves_nothing_without_its_password(bench, issuer, header):
    variables = await start(bench)
    entries = await bench.enable_audit()
    reply = await fetch(bench, variables, header.format(variables["AWS_CONTAINER_AUTHORIZATION_TOKEN"]))
    assert reply.error == (403, "permission_denied")
    assert b"MARKED" not in reply.raw
    assert not entries
    assert not bench.notes


@pytest.mark.guarantee(label="G74")
async def test_each_request_is_audited_and_denied_after_a_revocation(bench, issuer):
    variables = await start(bench)
    entries = await bench.enable_audit()
    assert (await fetch(bench, variables)).status == 200
    assert entries[0]["request"]["headers"] == {"x-correlation-id": [f"run -aws={SOURCE}"]}
    await bench.node.request("update", "auth/token/revoke", token=bench.reader_token)
    assert (await fetch(bench, variables)).error == (403, "secret_denied")
    assert SOURCE in bench.notes[0]


@pytest.mark.parametrize("name", ["access_key", "secret_key", "session_token"])
@pytest.mark.parametrize("value", [None, ""])
async def test_source_that_is_no_sts_session_starts_nothing_and_loses_its_lease(bench, issuer, name, value):
    issuer.fields = {name: value}
    with pytest.raises(BrokerFailed, match=f"{name}.*{SOURCE}") as error:
        await start(bench)
    assert "MARKED" not in str(error.value)
    assert not await issuer.list_lease_ttls()


@pytest.mark.parametrize(
    ("path", "message"), [("old/aws", "is in a KV engine"), ("nowhere/a", "no mount"), ("sys/auth", "secrets engine")]
)
async def test_path_that_issues_no_credential_starts_nothing(bench, path, message):
    await bench.node.request("update", "sys/mounts/old", type="kv")
    await bench.node.request("update", "old/aws", access_key="a", secret_key="b", session_token="c", ttl=60)
    bench.reader_token = await bench.create_token('path "*" { capabilities = ["read"] }')
    with pytest.raises(BrokerFailed, match=message) as error:
        await start(bench, path)
    assert path in str(error.value)


async def test_denied_source_is_named_without_mentioning_a_broker(bench, issuer):
    bench.reader_token = await bench.create_token('path "other" { capabilities = ["read"] }')
    with pytest.raises(BrokerFailed, match=f"^your token cannot read {SOURCE}: ") as error:
        await start(bench)
    assert "broker" not in str(error.value)


async def test_leases_of_sessions_stay_because_the_sdks_can_still_use_them(bench, issuer):
    bench.reader_token = await bench.create_token(READ_SOURCE)
    async with bench.open_scope():
        variables = await start(bench)
        bench.clock.advance(TTL_SECONDS - 1)
        await fetch(bench, variables)
    assert (await issuer.list_lease_ttls(), bench.notes) == ([TTL_SECONDS] * 2, [])


@pytest.mark.guarantee(label="G74")
async def test_botocore_ignores_inherited_credentials_and_those_of_a_path(bench, issuer, tmp_path, monkeypatch):
    (tmp_path / ".aws").mkdir()
    for name, section in ((".aws/credentials", "default"), (".aws/config", "default"), (".boto", "Credentials")):
        (tmp_path / name).write_text(f"[{section}]\naws_access_key_id = old\naws_secret_access_key = old\n")
    (tmp_path / "ec2").write_text("AWSAccessKeyId=old\nAWSSecretKey=old\n")
    inherited = {"HOME": str(tmp_path), "AWS_CREDENTIAL_FILE": str(tmp_path / "ec2"), "AWS_REGION": "eu-west-1"}
    inherited |= dict.fromkeys(("AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_WEB_IDENTITY_TOKEN_FILE"), "old")
    inherited |= {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "old", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "/old"}
    builder = EnvironmentBuilder(inherited, allowed_names=(), token="", ignores_case=False)
    environment = builder.build([{"AWS_ACCESS_KEY_ID": "old", "AWS_SECRET_ACCESS_KEY": "old"}, await start(bench)])
    # Checked first, because botocore would send these to an address of AWS.
    assert "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI" not in environment
    assert (environment["AWS_EC2_METADATA_DISABLED"], environment["AWS_REGION"]) == ("true", "eu-west-1")
    with monkeypatch.context() as patched:
        patched.setattr(os, "environ", environment)
        credentials = await asyncio.to_thread(lambda: Session().get_credentials())
    assert credentials.method == "container-role"


@pytest.mark.guarantee(label="G74")
async def test_other_sdks_and_bedrock_find_no_inherited_credential(bench, issuer):
    names = ("AMAZON_ACCESS_KEY_ID", "AMAZON_SECRET_ACCESS_KEY", "AMAZON_SESSION_TOKEN", "AWS_BEARER_TOKEN_BEDROCK")
    builder = EnvironmentBuilder(dict.fromkeys(names, "old"), allowed_names=(), token="", ignores_case=False)
    environment = builder.build([await start(bench)])
    assert "old" not in environment.values()
    # Without these, the Java SDK 1 and the JavaScript SDK 2 read `~/.aws/credentials`.
    assert (environment["AWS_CREDENTIAL_PROFILES_FILE"], environment["AWS_SDK_LOAD_CONFIG"]) == (os.devnull, "1")


def test_manual_lists_every_variable():
    text = (PROJECT / "docs/operations/short-lived-credentials.md").read_text()
    assert [name for name in (*REMOVED_VARIABLES, *FIXED_VARIABLES) if f"`{name}`" not in text] == []


def test_project_file_cannot_select_an_aws_role():
    with pytest.raises(ValueError, match='"aws" is not allowed here'):
        parse_project('aws = "aws/sts/admin"')
