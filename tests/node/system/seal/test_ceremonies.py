"""Rekey and root token generation: unauthenticated callers cannot disrupt them, and the audit log has no share."""

import base64
import json

import pytest
from support.harness.node import running_node

from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.manager import DeviceRestrictions
from strongroom_node.core.ceremonies.bodies import RekeyBody
from strongroom_node.sdk import errors
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.seal.shares import ShareConfig, split_key

OTP = "0123456789abcdefghijklmnopqr"
NO_TOKEN = ""
KINDS = {
    "root": ("sys/generate-root/attempt", "sys/generate-root/update", {"otp": OTP}),
    "rekey": ("sys/rekey/init", "sys/rekey/update", {"secret_shares": 1, "secret_threshold": 1}),
}


@pytest.fixture
async def node():
    async with running_node() as running:
        await rekey_node(running, 3, 2)
        running.core.seal_manager.access.configure(["rekey", "generate-root"])
        yield running


async def rekey_node(node, shares, threshold):
    """Rekey the node, and store the new shares in `node.shares`."""
    rekey = node.core.seal_manager.rekey
    started = await rekey.start(RekeyBody(secret_shares=shares, secret_threshold=threshold))
    done = await rekey.submit_share(base64.b64decode(node.share), started["nonce"])
    node.shares = done["keys"]


def forge_share(number):
    return split_key(bytes([number]) * 32, ShareConfig(3, 2), random_bytes)[0].hex()


@pytest.mark.guarantee(label="G57")
@pytest.mark.parametrize("kind", KINDS)
async def test_ceremony_needs_a_token_by_default(kind):
    start_path, update_path, fields = KINDS[kind]
    async with running_node() as node:
        assert type(await node.expect_error("update", start_path, NO_TOKEN, **fields)) is errors.PermissionDenied
        nonce = (await node.request("update", start_path, "root", **fields)).data["nonce"]
        error = await node.expect_error("update", update_path, NO_TOKEN, key=node.share, nonce=nonce)
        assert type(error) is errors.PermissionDenied


@pytest.mark.guarantee(label="G57")
@pytest.mark.parametrize("kind", KINDS)
async def test_unauthenticated_caller_cannot_block_a_ceremony_of_operators(node, kind):
    start_path, update_path, fields = KINDS[kind]
    await node.request("update", start_path, NO_TOKEN, **fields)
    # Replaces the unauthenticated attempt.
    nonce = (await node.request("update", start_path, "root", **fields)).data["nonce"]
    assert (await node.request("read", start_path, NO_TOKEN)).data["nonce"] == nonce
    weak = await node.token("default")
    for token in (NO_TOKEN, "nonsense", weak):
        assert isinstance(await node.expect_error("delete", start_path, token), errors.PermissionDenied)
        assert isinstance(await node.expect_error("update", start_path, token, **fields), errors.BadRequest)
    assert isinstance(await node.expect_error("update", start_path, "root", **fields), errors.BadRequest)
    first, second = node.shares[:2]
    await node.request("update", update_path, "root", key=first, nonce=nonce)
    for number in range(5):
        assert isinstance(
            await node.expect_error("update", update_path, NO_TOKEN, key=forge_share(number), nonce=nonce),
            errors.BadRequest,
        )
    done = await node.request("update", update_path, "root", key=second, nonce=nonce)
    assert done.data["complete"] is True


async def test_generate_root_works_without_a_client_token(node):
    started = (await node.request("update", "sys/generate-root/attempt", NO_TOKEN, otp=OTP)).data
    await node.request("update", "sys/generate-root/update", NO_TOKEN, key=node.shares[0], nonce=started["nonce"])
    done = await node.request(
        "update", "sys/generate-root/update", NO_TOKEN, key=node.shares[2], nonce=started["nonce"]
    )
    decoded = await node.request("update", "sys/decode-token", "", encoded_token=done.data["encoded_token"], otp=OTP)
    assert (await node.request("read", "auth/token/lookup-self", decoded.data["token"])).data["policies"] == ["root"]
    await node.request("update", "sys/generate-root/attempt", NO_TOKEN, otp=OTP)
    assert await node.request("delete", "sys/generate-root/attempt", NO_TOKEN) is None


async def test_key_shares_submitted_with_and_without_a_token_count_toward_the_same_threshold(node):
    nonce = (await node.request("update", "sys/generate-root/attempt", otp=OTP)).data["nonce"]
    await node.request("update", "sys/generate-root/update", key=node.shares[0], nonce=nonce)
    done = await node.request("update", "sys/generate-root/update", NO_TOKEN, key=node.shares[1], nonce=nonce)
    assert done.data["complete"] is True


@pytest.mark.guarantee(label="G57")
async def test_unauthenticated_caller_cannot_disrupt_a_rekey_verification(node):
    fields = {"secret_shares": 3, "secret_threshold": 2, "require_verification": True}
    nonce = (await node.request("update", "sys/rekey/init", **fields)).data["nonce"]
    await node.request("update", "sys/rekey/update", key=node.shares[0], nonce=nonce)
    done = (await node.request("update", "sys/rekey/update", key=node.shares[1], nonce=nonce)).data
    nonce = done["verification_nonce"]
    await node.request("update", "sys/rekey/verify", key=done["keys"][0], nonce=nonce)
    for number in range(3):
        await node.expect_error("update", "sys/rekey/verify", NO_TOKEN, key=forge_share(number), nonce=nonce)
    assert isinstance(await node.expect_error("delete", "sys/rekey/verify", NO_TOKEN), errors.PermissionDenied)
    finished = await node.request("update", "sys/rekey/verify", key=done["keys"][1], nonce=nonce)
    assert finished.data["complete"] is True


@pytest.mark.parametrize(
    ("start_path", "update_path", "fields"),
    [
        ("sys/rotate/root/init", "sys/rotate/root/update", {"secret_shares": 1, "secret_threshold": 1}),
        ("sys/generate-root-token/attempt", "sys/generate-root-token/update", {"otp": OTP}),
    ],
)
async def test_every_ceremony_has_an_authenticated_path(node, start_path, update_path, fields):
    assert isinstance(await node.expect_error("update", start_path, NO_TOKEN, **fields), errors.PermissionDenied)
    await node.policy("ceremonies", f'path "{start_path}" {{ capabilities = ["update", "read", "delete"] }}')
    holder = await node.token("ceremonies")
    nonce = (await node.request("update", start_path, holder, **fields)).data["nonce"]
    assert (await node.request("read", start_path, holder)).data["started"] is True
    assert isinstance(
        await node.expect_error("update", update_path, holder, key="x", nonce=nonce), errors.PermissionDenied
    )
    assert await node.request("delete", start_path, holder) is None
    assert (await node.request("read", start_path, holder)).data["started"] is False


@pytest.mark.guarantee(label="G54")
async def test_audit_log_records_every_step_and_no_share(tmp_path):
    log = tmp_path / "audit.log"
    async with running_node() as node:
        await rekey_node(node, 2, 2)
        node.core.seal_manager.access.configure(["rekey", "generate-root"])
        node.core.audit_manager.reload(DeviceRestrictions(AllowedDirectories((tmp_path,))))
        await node.request("update", "sys/audit/file", type="file", options={"file_path": str(log), "log_raw": "true"})
        nonce = (await node.request("update", "sys/generate-root/attempt", NO_TOKEN, otp=OTP)).data["nonce"]
        responses = [
            await node.request("update", "sys/generate-root/update", NO_TOKEN, KEY=share, nonce=nonce)
            for share in node.shares
        ]
        encoded = responses[-1].data["encoded_token"]
        await node.request("update", "sys/decode-token", "", encoded_token=encoded, otp=OTP)
        started = await node.request("update", "sys/rekey/init", secret_shares=1, secret_threshold=1)
        for share in node.shares:
            done = await node.request("update", "sys/rekey/update", NO_TOKEN, key=share, nonce=started.data["nonce"])
        await node.request("delete", "sys/rekey/init")
    text = log.read_text()
    records = [json.loads(line) for line in text.splitlines()]
    audited = [
        (each["request"]["path"], each["request"]["operation"]) for each in records if each["type"] == "response"
    ]
    assert audited.count(("sys/generate-root/update", "update")) == 2
    assert ("sys/rekey/init", "delete") in audited
    assert nonce in text
    for secret in (*node.shares, OTP, encoded, *done.data["keys"], *done.data["keys_base64"]):
        assert secret not in text


@pytest.mark.parametrize(("kind", "other_family"), [("root", "rekey"), ("rekey", "generate-root")])
async def test_ceremony_that_is_not_listed_as_unauthenticated_needs_a_token_for_every_step(node, kind, other_family):
    start_path, update_path, fields = KINDS[kind]
    await node.policy("holder", f'path "{start_path.rpartition("/")[0]}/*" {{ capabilities = ["read", "update"] }}')
    holder, weak = await node.token("holder"), await node.token("default")
    node.core.seal_manager.access.configure([other_family, "Rekey", "Generate-Root"])
    nonce = (await node.request("update", start_path, holder, **fields)).data["nonce"]
    for token in (NO_TOKEN, "nonsense", weak):
        for operation, path in (
            ("read", start_path),
            ("update", start_path),
            ("delete", start_path),
            ("update", update_path),
        ):
            error = await node.expect_error(operation, path, token, **fields, key=node.shares[0], nonce=nonce)
            assert isinstance(error, errors.PermissionDenied)
    assert isinstance(await node.expect_error("delete", start_path, holder), errors.PermissionDenied)
    other_path = KINDS["rekey" if kind == "root" else "root"][0]
    assert (await node.request("read", other_path, NO_TOKEN)).data["started"] is False
    for share in node.shares[:2]:
        response = await node.request("update", update_path, holder, key=share, nonce=nonce)
    assert response.data["complete"]


async def test_ceremony_request_that_requires_a_token_consumes_one_token_use(node):
    await node.policy("holder", 'path "sys/rekey/init" { capabilities = ["read"] }')
    token = await node.token("holder", num_uses=1)
    node.core.seal_manager.access.configure([])
    await node.request("read", "sys/rekey/init", token)
    assert isinstance(await node.expect_error("read", "sys/rekey/init", token), errors.PermissionDenied)
