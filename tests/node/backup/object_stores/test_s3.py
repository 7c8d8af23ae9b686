"""Schedules, offline commands and takeovers find the same identity and host as AWS' SDK."""

import json
import sys
from urllib.parse import urlsplit

import pytest
from support.fakes.scripted_http import respond

from strongroom_node.backup.object_stores import s3
from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.backup.object_stores.buckets import S3Bucket
from strongroom_node.backup.object_stores.cloud import CloudObjectStore
from strongroom_node.backup.object_stores.retries import Retrier
from strongroom_node.backup.object_stores.store import read_object
from strongroom_node.sdk.cloud.aws.session import create_session
from strongroom_node.sdk.errors import RequestError
from strongroom_node.takeover.sources.s3 import resolve_storage

pytestmark = pytest.mark.integration

ROLE = {"SecretAccessKey": "s", "Token": "t", "Expiration": "2999-01-01T00:00:00Z"}
ASSUMED = (
    b"<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>WEB</AccessKeyId><SecretAccessKey>s"
    b"</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials>"
    b"</AssumeRoleWithWebIdentityResult></R>"
)
PROFILE = "[rescue]\naws_access_key_id = {}\naws_secret_access_key = s\n"
CONTAINER = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": "{url}/container"}
WEB_IDENTITY = {"AWS_WEB_IDENTITY_TOKEN_FILE": "{directory}/token", "AWS_ROLE_ARN": "arn:aws:iam::111122223333:role/a"}
RESOLVERS = (
    lambda _url: s3.resolve_address("backups"),
    lambda _url: s3.resolve_bucket(S3Bucket(aws_s3_bucket="backups", aws_s3_region="eu-west-1")),
    lambda url: resolve_storage({"bucket": "backups", "endpoint": url}, {}),
)


@pytest.fixture
def export(server, tmp_path, monkeypatch):
    """Offer every kind of identity, and return a function that sets variables."""
    (tmp_path / "credentials").write_text(PROFILE.format("PROFILE"))
    (tmp_path / "token").write_text("pod-token")
    server.script("latest/api/token", respond(200, b"session"))
    server.script("latest/meta-data/iam/security-credentials/", respond(200, b"node"))
    server.script("latest/meta-data/iam/security-credentials/node", respond(200, ROLE | {"AccessKeyId": "INSTANCE"}))
    server.script(
        "container", lambda request: respond(200, ROLE | {"AccessKeyId": request.get_header("Authorization")})
    )
    server.script("sts/", respond(200, ASSUMED))
    server.script("backups/name", respond(200, b"x"))

    def export(variables):
        for name, value in variables.items():
            monkeypatch.setenv(name, value.format(url=f"{server.address}/v1", directory=tmp_path))

    return export


async def read_with(resolve, server):
    """Read an object, and return the access key that signed the request."""
    access = resolve(f"{server.address}/v1")
    await read_object(CloudObjectStore(access, "", Retrier(access)), "name", 1)
    return server.requests[-1].get_header("Authorization").partition("Credential=")[2].partition("/")[0]


@pytest.mark.parametrize(
    ("variables", "access_key"),
    [
        ({"AWS_PROFILE": "rescue"}, "PROFILE"),
        ({"AWS_PROFILE": "rescue", "AWS_ACCESS_KEY_ID": "SHELL", "AWS_SECRET_ACCESS_KEY": "s"}, "SHELL"),
        (CONTAINER | {"AWS_CONTAINER_AUTHORIZATION_TOKEN": "task"}, "task"),
        (CONTAINER | {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "{directory}/token"}, "pod-token"),
        (WEB_IDENTITY, "WEB"),
        (dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE", "AWS_REGION"), ""), "INSTANCE"),
    ],
)
async def test_every_user_of_a_bucket_finds_the_same_identity(server, export, variables, access_key):
    export(variables)
    assert [await read_with(resolve, server) for resolve in RESOLVERS] == [access_key] * 3


@pytest.mark.parametrize(
    "variables",
    [
        {"AWS_EC2_METADATA_DISABLED": "true"},
        {"AWS_PROFILE": "mistyped"},
        {"AWS_ACCESS_KEY_ID": "HALF"},
        WEB_IDENTITY | {"AWS_WEB_IDENTITY_TOKEN_FILE": "{directory}/missing"},
        WEB_IDENTITY | {"AWS_STS_ENDPOINT": "{url}/sts/"},
    ],
)
async def test_instance_role_never_replaces_the_intended_identity(server, export, variables):
    export(variables)
    for resolve in RESOLVERS:
        with pytest.raises(RequestError, match=r"own identity is not available|profile mistyped does not exist"):
            await read_with(resolve, server)
    assert server.requests == []


async def test_keys_in_the_environment_work_without_the_profile_that_it_names(server, export, capsys):
    export({"AWS_PROFILE": "absent", "AWS_ACCESS_KEY_ID": "SHELL", "AWS_SECRET_ACCESS_KEY": "s"})
    assert [await read_with(resolve, server) for resolve in RESOLVERS] == ["SHELL"] * 3
    assert "profile absent does not exist" in capsys.readouterr().err


@pytest.mark.parametrize(("name", "section"), [("", "profile default"), ("on call", 'profile "on call"')])
async def test_profile_is_found_under_each_spelling_of_its_section(server, export, tmp_path, name, section):
    export({"AWS_PROFILE": name})
    (tmp_path / "config").write_text(PROFILE.format("CONFIG").replace("rescue", section))
    assert await read_with(RESOLVERS[0], server) == "CONFIG"


async def test_credential_process_runs(server, export, tmp_path):
    (tmp_path / "keys").write_text(json.dumps(ROLE | {"Version": 1, "AccessKeyId": "PROCESS"}))
    (tmp_path / "config").write_text(f"[default]\ncredential_process = cat {tmp_path}/keys\n")
    assert await read_with(RESOLVERS[0], server) == "PROCESS"


async def test_without_the_sdk_only_keys_in_the_environment_work(server, export, monkeypatch):
    monkeypatch.setitem(sys.modules, "aiobotocore.session", None)
    export({"AWS_PROFILE": "rescue"})
    for resolve in RESOLVERS:
        with pytest.raises(RequestError, match='install the optional dependency group "awskms"'):
            await read_with(resolve, server)
    export({"AWS_ACCESS_KEY_ID": "SHELL", "AWS_SECRET_ACCESS_KEY": "s"})
    assert [await read_with(resolve, server) for resolve in RESOLVERS] == ["SHELL"] * 3


async def test_open_store_follows_a_profile_whose_keys_are_rotated(server, export, tmp_path):
    export({"AWS_PROFILE": "rescue"})
    store = open_object_store("s3://backups")
    await read_object(store, "name", 1)
    (tmp_path / "credentials").write_text(PROFILE.format("NEXT"))
    server.script(
        "backups/name", lambda sent: respond(200 if "=NEXT/" in sent.get_header("Authorization") else 403, b"x")
    )
    assert await read_object(store, "name", 1) == b"x"


@pytest.mark.parametrize(
    "profile",
    [
        *(f"region = {name}" for name in ("eu-west-1", "cn-north-1", "us-iso-east-1", "eusc-de-east-1")),
        "region = us-gov-west-1\nuse_fips_endpoint = true\nuse_dualstack_endpoint = true",
        "endpoint_url = https://all.test",
        "region = eu-west-1\nendpoint_url = https://all.test\nignore_configured_endpoint_urls = true",
        "endpoint_url = https://all.test\nservices = own\n[services own]\ns3 =\n  endpoint_url = https://s3.test",
    ],
)
async def test_address_resolves_to_the_host_that_botocore_uses(keys, profile, tmp_path, monkeypatch):
    """Only compares URLs; nothing is sent."""
    import botocore.session

    monkeypatch.delenv("AWS_ENDPOINT_URL")
    (tmp_path / "config").write_text(f"[default]\n{profile}\n")
    expected = botocore.session.get_session().create_client("s3").meta.endpoint_url
    config = s3.resolve_address("with.dots").create_client("").config
    assert urlsplit(config["endpoint"]).netloc == urlsplit(expected).netloc


@pytest.mark.parametrize(("region", "expected"), [("cn-north-1", "cn-north-1"), ("", "eu-west-3"), ("s3", "eu-west-3")])
async def test_role_is_assumed_in_the_buckets_region_only_if_that_is_one(server, monkeypatch, region, expected):
    monkeypatch.setenv("AWS_REGION", "eu-west-3")
    assert create_session(region=region).get_config_variable("region") == expected


@pytest.mark.parametrize("title", ["profile rescue", "profile  rescue ", "profile 'rescue'", 'profile "rescue"'])
async def test_profile_is_parsed_as_by_the_sdk(export, tmp_path, title):
    lines = (f"[{title}]", "; a comment", "AWS_ACCESS_KEY_ID=A", "aws_secret_access_key: s", "aws_security_token = t")
    (tmp_path / "credentials").unlink()
    (tmp_path / "other").write_text("\r\n".join((*lines, "[profile empty]")))
    export({"AWS_PROFILE": "rescue", "AWS_CONFIG_FILE": "$FILES/other", "FILES": "{directory}"})
    access = s3.resolve_address("backups")
    await access.refresh_credential()
    assert access.credential == {"access_key_id": "A", "secret_access_key": "s", "token": "t"}
    export({"AWS_PROFILE": "empty"})
    assert s3.resolve_address("backups").config["region"] == "us-east-1"
