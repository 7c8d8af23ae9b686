"""Rekeying and new root tokens: what strangers cannot stop, and what the records of it say."""

import base64
import json

import pytest
from support.harness.node import running_node

from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.manager import DeviceRestrictions
from strongroom_node.core.ceremonies.bodies import RekeyBody
from strongroom_node.sdk import errors
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.seal.shares import SharePlan, split_key

OTP = "0123456789abcdefghijklmnopqr"
STRANGER = ""
KINDS = {
    "root": ("sys/generate-root/attempt", "sys/generate-root/update", {"otp": OTP}),
    "rekey": ("sys/rekey/init", "sys/rekey/update", {"secret_shares": 1, "secret_threshold": 1}),
}


@pytest.fixture
async def node():
    async with running_node() as made:
        await rekeyed(made, 3, 2)
        yield made


async def rekeyed(node, shares, threshold):
    """Shares of a new key in `node.shares`."""
    rekey = node.core.seal_manager.rekey
    begun = await rekey.start(RekeyBody(secret_shares=shares, secret_threshold=threshold))
    done = await rekey.submit_share(base64.b64decode(node.share), begun["nonce"])
    node.shares = done["keys"]


def made_up(number):
    return split_key(bytes([number]) * 32, SharePlan(3, 2), random_bytes)[0].hex()


@pytest.mark.parametrize("kind", KINDS)
async def test_a_stranger_cannot_keep_operators_from_finishing(node, kind):
    begin, update, wish = KINDS[kind]
    await node.request("update", begin, STRANGER, **wish)
    nonce = (await node.request("update", begin, "root", **wish)).data["nonce"]  # takes the place of the stranger's
    assert (await node.request("read", begin, STRANGER)).data["nonce"] == nonce
    weak = await node.token("default")
    for token in (STRANGER, "nonsense", weak):
        assert isinstance(await node.expect_error("delete", begin, token), errors.PermissionDenied)
        assert isinstance(await node.expect_error("update", begin, token, **wish), errors.BadRequest)
    assert isinstance(await node.expect_error("update", begin, "root", **wish), errors.BadRequest)
    first, second = node.shares[:2]
    await node.request("update", update, "root", key=first, nonce=nonce)
    for number in range(5):
        assert isinstance(
            await node.expect_error("update", update, STRANGER, key=made_up(number), nonce=nonce), errors.BadRequest
        )
    done = await node.request("update", update, "root", key=second, nonce=nonce)
    assert done.data["complete"] is True


async def test_people_without_a_token_can_still_hold_one(node):
    begun = (await node.request("update", "sys/generate-root/attempt", STRANGER, otp=OTP)).data
    await node.request("update", "sys/generate-root/update", STRANGER, key=node.shares[0], nonce=begun["nonce"])
    done = await node.request("update", "sys/generate-root/update", STRANGER, key=node.shares[2], nonce=begun["nonce"])
    decoded = await node.request("update", "sys/decode-token", "", encoded_token=done.data["encoded_token"], otp=OTP)
    assert (await node.request("read", "auth/token/lookup-self", decoded.data["token"])).data["policies"] == ["root"]
    await node.request("update", "sys/generate-root/attempt", STRANGER, otp=OTP)
    assert await node.request("delete", "sys/generate-root/attempt", STRANGER) is None


async def test_shares_given_without_a_token_count_beside_those_given_with_one(node):
    nonce = (await node.request("update", "sys/generate-root/attempt", otp=OTP)).data["nonce"]
    await node.request("update", "sys/generate-root/update", key=node.shares[0], nonce=nonce)
    done = await node.request("update", "sys/generate-root/update", STRANGER, key=node.shares[1], nonce=nonce)
    assert done.data["complete"] is True


async def test_a_stranger_cannot_spoil_a_verification(node):
    wish = {"secret_shares": 3, "secret_threshold": 2, "require_verification": True}
    nonce = (await node.request("update", "sys/rekey/init", **wish)).data["nonce"]
    await node.request("update", "sys/rekey/update", key=node.shares[0], nonce=nonce)
    done = (await node.request("update", "sys/rekey/update", key=node.shares[1], nonce=nonce)).data
    nonce = done["verification_nonce"]
    await node.request("update", "sys/rekey/verify", key=done["keys"][0], nonce=nonce)
    for number in range(3):
        await node.expect_error("update", "sys/rekey/verify", STRANGER, key=made_up(number), nonce=nonce)
    assert isinstance(await node.expect_error("delete", "sys/rekey/verify", STRANGER), errors.PermissionDenied)
    finished = await node.request("update", "sys/rekey/verify", key=done["keys"][1], nonce=nonce)
    assert finished.data["complete"] is True


@pytest.mark.parametrize(
    ("begin", "update", "wish"),
    [
        ("sys/rotate/root/init", "sys/rotate/root/update", {"secret_shares": 1, "secret_threshold": 1}),
        ("sys/generate-root-token/attempt", "sys/generate-root-token/update", {"otp": OTP}),
    ],
)
async def test_every_ceremony_has_a_path_that_takes_a_token(node, begin, update, wish):
    assert isinstance(await node.expect_error("update", begin, STRANGER, **wish), errors.PermissionDenied)
    await node.policy("ceremonies", f'path "{begin}" {{ capabilities = ["update", "read", "delete"] }}')
    holder = await node.token("ceremonies")
    nonce = (await node.request("update", begin, holder, **wish)).data["nonce"]
    assert (await node.request("read", begin, holder)).data["started"] is True
    assert isinstance(await node.expect_error("update", update, holder, key="x", nonce=nonce), errors.PermissionDenied)
    assert await node.request("delete", begin, holder) is None
    assert (await node.request("read", begin, holder)).data["started"] is False


async def test_records_tell_of_every_step_and_hold_no_share(tmp_path):
    log = tmp_path / "audit.log"
    async with running_node() as node:
        await rekeyed(node, 2, 2)
        node.core.auditing.reload(DeviceRestrictions(AllowedDirectories((tmp_path,))))
        await node.request("update", "sys/audit/file", type="file", options={"file_path": str(log), "log_raw": "true"})
        nonce = (await node.request("update", "sys/generate-root/attempt", STRANGER, otp=OTP)).data["nonce"]
        answers = [
            await node.request("update", "sys/generate-root/update", STRANGER, KEY=share, nonce=nonce)
            for share in node.shares
        ]
        encoded = answers[-1].data["encoded_token"]
        await node.request("update", "sys/decode-token", "", encoded_token=encoded, otp=OTP)
        begun = await node.request("update", "sys/rekey/init", secret_shares=1, secret_threshold=1)
        for share in node.shares:
            done = await node.request("update", "sys/rekey/update", STRANGER, key=share, nonce=begun.data["nonce"])
        await node.request("delete", "sys/rekey/init")
    text = log.read_text()
    records = [json.loads(line) for line in text.splitlines()]
    told = [(each["request"]["path"], each["request"]["operation"]) for each in records if each["type"] == "response"]
    assert told.count(("sys/generate-root/update", "update")) == 2
    assert ("sys/rekey/init", "delete") in told
    assert nonce in text
    for secret in (*node.shares, OTP, encoded, *done.data["keys"], *done.data["keys_base64"]):
        assert secret not in text


@pytest.mark.parametrize(("kind", "other_family"), [("root", "rekey"), ("rekey", "generate-root")])
async def test_ceremony_that_is_not_listed_as_unauthenticated_needs_a_token_for_every_step(node, kind, other_family):
    begin, update, fields = KINDS[kind]
    await node.policy("holder", f'path "{begin.rpartition("/")[0]}/*" {{ capabilities = ["read", "update"] }}')
    holder, weak = await node.token("holder"), await node.token("default")
    node.core.seal_manager.access.configure([other_family, "Rekey", "Generate-Root"])
    nonce = (await node.request("update", begin, holder, **fields)).data["nonce"]
    for token in (STRANGER, "nonsense", weak):
        for operation, path in (("read", begin), ("update", begin), ("delete", begin), ("update", update)):
            error = await node.expect_error(operation, path, token, **fields, key=node.shares[0], nonce=nonce)
            assert isinstance(error, errors.PermissionDenied)
    assert isinstance(await node.expect_error("delete", begin, holder), errors.PermissionDenied)
    other_path = KINDS["rekey" if kind == "root" else "root"][0]
    assert (await node.request("read", other_path, STRANGER)).data["started"] is False
    for share in node.shares[:2]:
        response = await node.request("update", update, holder, key=share, nonce=nonce)
    assert response.data["complete"]


async def test_mandatory_token_of_a_ceremony_loses_a_use(node):
    await node.policy("holder", 'path "sys/rekey/init" { capabilities = ["read"] }')
    token = await node.token("holder", num_uses=1)
    node.core.seal_manager.access.configure([])
    await node.request("read", "sys/rekey/init", token)
    assert isinstance(await node.expect_error("read", "sys/rekey/init", token), errors.PermissionDenied)
