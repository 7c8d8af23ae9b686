"""The translation of Vault's `s3` stanza, and the requests that result from it."""

import asyncio
import base64

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from strongroom_node.takeover.errors import TakeoverFailed
from strongroom_node.takeover.sources.s3 import build_client_config, read_s3, resolve_storage


@pytest.mark.parametrize(
    ("settings", "endpoint"),
    [
        ({"endpoint": "s3.example.test"}, "https://b.s3.example.test"),
        ({"endpoint": "s3.example.test", "disable_ssl": "true", "s3_force_path_style": True}, "http://s3.example.test"),
        ({"endpoint": "https://127.0.0.1:9000/", "disable_ssl": True}, "https://127.0.0.1:9000"),
    ],
)
def test_endpoint_has_the_scheme_and_the_style_that_vault_uses(settings, endpoint):
    assert build_client_config({"bucket": "b", **settings}, {})["endpoint"] == endpoint


def test_environment_overrides_the_stanza():
    environ = {"AWS_S3_BUCKET": "other", "AWS_DEFAULT_REGION": "eu-west-1"}
    assert build_client_config({"bucket": "b", "region": "x"}, environ) == {"bucket": "other", "region": "eu-west-1"}
    with pytest.raises(TakeoverFailed, match="no bucket"):
        build_client_config({}, {})


@pytest.mark.parametrize("name", ["access_key", "session_token", "region", "bucket", "endpoint"])
@pytest.mark.parametrize("character", ["\t", "\n", "\u00a0"])
def test_setting_with_whitespace_is_named_but_not_quoted(name, character):
    settings = {"bucket": "b", "access_key": "a", "secret_key": "s", name: f"hidden{character}"}
    with pytest.raises(TakeoverFailed, match=f"{name} must not contain whitespace") as raised:
        build_client_config(settings, {})
    assert "hidden" not in str(raised.value)


KEYS = {"access_key": "own-key", "secret_key": "own-secret"}
LISTING = """<ListBucketResult><Contents><Key>core/a</Key><Size>1</Size>
<LastModified>2020-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>"""


@pytest.mark.parametrize(
    ("keys", "variables", "token"),
    [
        (KEYS, {}, None),
        (KEYS | {"session_token": "own-token"}, {}, "own-token"),
        ({}, {}, "shell-token"),
        (KEYS, {"AWS_ENDPOINT_URL_S3": "{}/shell", "AWS_ENDPOINT_URL": "{}/shell"}, None),
        (KEYS, {"AWS_SKIP_SIGNATURE": "true", "AWS_REQUEST_PAYER": "true", "AWS_S3_EXPRESS": "true"}, None),
        (KEYS, {"AWS_PROXY_URL": "{}"}, None),
        (
            KEYS,
            {
                "AWS_SERVER_SIDE_ENCRYPTION": "sse-c",
                "AWS_SSE_CUSTOMER_KEY_BASE64": base64.b64encode(bytes(32)).decode(),
            },
            None,
        ),
    ],
)
async def test_requests_have_the_credentials_of_one_source_and_the_stanzas_endpoint(
    monkeypatch, keys, variables, token
):
    requests = []

    async def respond(request):
        requests.append(request)
        return web.Response(text=LISTING if request.query else "x")

    def read(settings):
        with asyncio.Runner() as runner:
            return list(read_s3(settings, {}, runner))

    shell = {"AWS_ACCESS_KEY_ID": "shell-key", "AWS_SECRET_ACCESS_KEY": "s", "AWS_SESSION_TOKEN": "shell-token"}
    async with RawTestServer(respond) as server:
        endpoint = f"http://127.0.0.1:{server.port}"
        for name, value in (shell | variables | {"NO_PROXY": "127.0.0.1"}).items():
            monkeypatch.setenv(name, value.format(endpoint))
        assert await asyncio.to_thread(read, {"bucket": "b", "endpoint": endpoint, **keys}) == [(b"core/a", b"x")]
    for request in requests:
        assert request.raw_path.startswith("/b")
        assert f"Credential={keys.get('access_key', 'shell-key')}/" in request.headers["Authorization"]
        assert request.headers.get("x-amz-security-token") == token
        assert not [name for name in request.headers if "encryption" in name or "payer" in name]


@pytest.mark.parametrize(("region", "domain"), [("eu-west-1", "amazonaws.com"), ("cn-north-1", "amazonaws.com.cn")])
def test_stanza_without_an_endpoint_ignores_that_of_the_shell(monkeypatch, region, domain):
    for name in ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"):
        monkeypatch.setenv(name, "http://shell.test")
    config = resolve_storage({"bucket": "b", "region": region, **KEYS}, {}).create_client("").config
    assert [value for name, value in config.items() if "endpoint" in name] == [f"https://s3.{region}.{domain}"] * 2


def test_access_key_is_not_combined_with_the_secret_key_of_the_shell():
    with pytest.raises(TakeoverFailed, match="no secret_key"):
        build_client_config({"bucket": "b", "access_key": "a"}, {"AWS_SECRET_ACCESS_KEY": "s"})
