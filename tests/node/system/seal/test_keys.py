"""The barrier's keys through `sys/`."""

import base64

import pytest
from support.harness.node import running_node

from strongroom_node.sdk import errors
from strongroom_storage.errors import KeyInvalid


@pytest.fixture
async def node():
    async with running_node() as made:
        yield made


async def test_rotation_adds_a_term_and_old_secrets_still_open(node):
    await node.request("update", "secret/data/x", data={"a": 1})
    before = (await node.request("read", "sys/key-status")).data["term"]
    await node.request("update", "sys/rotate")
    assert (await node.request("read", "sys/key-status")).data["term"] == before + 1
    assert (await node.request("read", "secret/data/x")).data["metadata"]["version"] == 1


async def test_rotation_settings_are_kept_field_by_field(node):
    await node.request("update", "sys/rotate/config", interval="25h", enabled=True)
    await node.request("update", "sys/rotate/config", max_operations=2_000_000)
    shown = (await node.request("read", "sys/rotate/config")).data
    assert (shown["interval"], shown["max_operations"]) == ("25h0m0s", 2_000_000)


async def test_a_generated_root_token_decodes_to_a_token_that_works(node):
    share = node.share
    begun = await node.request("update", "sys/generate-root-token/attempt")
    otp, nonce = begun.data["otp"], begun.data["nonce"]
    done = await node.request("update", "sys/generate-root-token/update", key=share, nonce=nonce)
    decoded = await node.request("update", "sys/decode-token", "", encoded_token=done.data["encoded_token"], otp=otp)
    shown = await node.request("read", "auth/token/lookup-self", decoded.data["token"])
    assert shown.data["policies"] == ["root"]


@pytest.mark.parametrize(
    "given",
    [
        {},
        {"encoded_token": "AA", "otp": "longer"},
        {"encoded_token": "!!", "otp": "x"},
        {"encoded_token": "A" * 9, "otp": "é"},
    ],
)
async def test_what_does_not_decode_is_refused(node, given):
    assert isinstance(await node.expect_error("update", "sys/decode-token", "", **given), errors.BadRequest)


async def test_raw_is_not_there_unless_it_is_configured(node):
    assert isinstance(await node.expect_error("read", "sys/raw/core/mounts"), errors.UnsupportedPath)


async def test_raw_reads_entries_but_no_key_material():
    async with running_node(raw_endpoint=True) as node:
        listed = await node.request("list", "sys/raw/core/")
        assert "mounts/" in listed.data["keys"]
        await node.request("read", "sys/wrapping/pubkey")
        for path in (
            "core/keyring",
            "core/seal-config",
            "core/hsm/barrier-unseal-keys",
            "core/hsm",
            "core/wrapping-key",
            "core/audit/devices",
            "token/batch-key",
            "token/salt",
        ):
            refused = await node.expect_error("read", f"sys/raw/{path}")
            assert refused.messages == (f'cannot access "{path}"',)
        mount = (await node.request("list", "sys/raw/core/mounts/")).data["keys"][0]
        value = await node.request("read", f"sys/raw/core/mounts/{mount}", encoding="base64")
        assert base64.b64decode(value.data["value"])


async def test_raw_reads_what_the_path_names_and_nothing_else():
    async with running_node(raw_endpoint=True) as node:
        await node.request("update", "sys/raw/core/mine", value="hidden")
        rules = 'path "sys/raw*" { capabilities = ["read", "list", "sudo"] }\npath "sys/raw/core/*" { capabilities = ["deny"] }'
        await node.request("update", "sys/policies/acl/looker", policy=rules)
        looker = (await node.request("update", "auth/token/create", policies=["looker"])).auth.client_token
        assert isinstance(await node.expect_error("read", "sys/raw/core/mine", looker), errors.PermissionDenied)
        with pytest.raises(KeyInvalid):
            await node.request("read", "sys/raw", looker, path="core/mine")
        named = await node.request("list", "sys/raw", looker, path="core/")
        assert named.data == (await node.request("list", "sys/raw", looker)).data


async def test_anybody_may_have_a_token_decoded_but_no_mebibyte(node):
    refusal = await node.expect_error(
        "update", "sys/decode-token", "", encoded_token="A" * (1 << 20), otp="A" * (3 << 18)
    )
    assert (type(refusal), "longer than" in refusal.messages[0]) == (errors.BadRequest, True)
