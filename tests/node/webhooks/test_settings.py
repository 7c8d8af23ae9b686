"""The paths below `sys/events/webhooks`."""

import ssl

import pytest
import trustme
from support.servers.webhook_receiver import WebhookReceiver, is_signed_with

from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.system.events import webhooks

SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"


async def find_signers(hook, *secrets):
    assert (await hook.node.request("update", f"{hook.path}/test")).data["delivered"]
    return [secret for secret in secrets if is_signed_with(hook.receiver.requests[-1], secret)]


async def test_update_keeps_the_omitted_settings_and_the_secret(hook):
    secret = await hook.create(format="text", namespaces="*")
    await hook.node.request("update", hook.path, event_types="a,b", key="ignored", id="ignored")
    settings = {"event_types": ("a", "b"), "namespaces": ("*",), "filter": "", "format": "text", "ca_cert": ""}
    assert (await hook.node.request("read", hook.path)).data == settings
    assert (await hook.node.request("list", "sys/events/webhooks")).data["keys"] == ["chat"]
    assert "rotate-secret" in str(await hook.node.expect_error("update", hook.path, secret=SECRET))
    assert await find_signers(hook, secret) == [secret]


async def test_previous_secret_also_signs_deliveries_until_the_rotation_overlap_expires(hook):
    assert await hook.create(secret=SECRET) is None
    rotate = f"{hook.path}/rotate-secret"
    assert isinstance(await hook.node.expect_error("update", rotate, secret=SECRET), BadRequest)
    second = (await hook.node.request("update", rotate, overlap="1h")).data["secret"]
    hook.node.time += 3599
    assert await find_signers(hook, SECRET, second) == [SECRET, second]
    hook.node.time += 1
    assert await find_signers(hook, SECRET, second) == [second]
    await hook.node.request("update", rotate, secret=SECRET, overlap=0)
    assert await find_signers(hook, SECRET, second) == [SECRET]


async def test_receiver_needs_a_trusted_certificate(hook):
    ca, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("127.0.0.1").configure_cert(context)
    async with WebhookReceiver(ssl=context) as receiver:
        await hook.create(url=receiver.url.replace("http:", "https:"), ca_cert=trustme.CA().cert_pem.bytes().decode())
        assert "not trusted" in (await hook.node.request("update", f"{hook.path}/test")).data["error"]
        await hook.node.request("update", hook.path, ca_cert=ca.cert_pem.bytes().decode())
        assert (await hook.node.request("update", f"{hook.path}/test")).data["delivered"]
        assert receiver.list_subjects() == ["webhook/test"]


async def test_invalid_settings_store_nothing_and_do_not_start_event_recording(hook):
    for name, value in {
        "url": "",
        "event_types": "",
        "filter": "a ==",
        "format": "x",
        "ca_cert": "x",
        "secret": "x",
    }.items():
        with pytest.raises(BadRequest, match=name):
            await hook.create(**{name: value})
    assert hook.node.core.webhooks.store.view.walk() == []
    assert not hook.node.core.components.node.event_log.is_recording
    for suffix in ("test", "rotate-secret"):
        assert isinstance(await hook.node.expect_error("update", f"{hook.path}/{suffix}"), NotFound)


@pytest.mark.parametrize(
    "url",
    ["http://a.invalid/", "http://192.0.2.1/", "ftp://localhost/", "https://", "https://a.invalid:x/", "https://[/"],
)
def test_invalid_or_unencrypted_url_is_rejected(url):
    with pytest.raises(BadRequest, match="url must be"):
        webhooks.validate_url(url)


@pytest.mark.parametrize("url", ["https://a.invalid/x\n", "https://a.invalid/x\r\n", "https://a.invalid/ x"])
def test_error_names_the_whitespace_in_a_url(url):
    with pytest.raises(BadRequest, match="trailing newline"):
        webhooks.validate_url(url)


async def test_number_of_webhooks_is_limited(hook, monkeypatch):
    monkeypatch.setattr(webhooks, "WEBHOOKS_MAX", 1)
    await hook.create()
    await hook.create()
    error = await hook.node.expect_error("update", hook.path + "2", url=hook.receiver.url, event_types="*")
    assert "at most 1 webhooks" in str(error)


async def test_event_recording_cannot_be_stopped_while_a_webhook_exists(hook):
    await hook.create()
    assert "delete them first: chat" in str(await hook.node.expect_error("delete", "sys/events/recording"))
    await hook.node.request("delete", hook.path)
    await hook.node.request("delete", "sys/events/recording")
    assert not hook.node.core.components.node.event_log.is_recording


async def test_webhook_needs_sudo_in_the_root_namespace(hook):
    settings = {"url": hook.receiver.url, "event_types": "*"}
    await hook.node.policy("admin", 'path "sys/*" { capabilities = ["create", "update"] }')
    token = await hook.node.token("admin")
    assert isinstance(await hook.node.expect_error("update", hook.path, token, **settings), PermissionDenied)
    await hook.node.request("update", "sys/namespaces/team")
    await hook.node.expect_error("update", f"team/{hook.path}", **settings)
    assert hook.node.core.webhooks.store.list_ids() == {}
