"""The barrier's keys through `sys/`."""

import base64

import pytest
from support.harness.node import running_node

from strongroom_node.sdk import errors
from strongroom_storage.errors import KeyInvalid


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


async def test_rotation_increments_the_key_term_and_old_secrets_stay_readable(node):
    await node.request("update", "secret/data/x", data={"a": 1})
    before = (await node.request("read", "sys/key-status")).data["term"]
    await node.request("update", "sys/rotate")
    assert (await node.request("read", "sys/key-status")).data["term"] == before + 1
    assert (await node.request("read", "secret/data/x")).data["metadata"]["version"] == 1


async def test_rotation_config_update_keeps_omitted_fields(node):
    await node.request("update", "sys/rotate/config", interval="25h", enabled=True)
    await node.request("update", "sys/rotate/config", max_operations=2_000_000)
    config = (await node.request("read", "sys/rotate/config")).data
    assert (config["interval"], config["max_operations"]) == ("25h0m0s", 2_000_000)


async def test_a_generated_root_token_decodes_to_a_token_that_works(node):
    share = node.share
    started = await node.request("update", "sys/generate-root-token/attempt")
    otp, nonce = started.data["otp"], started.data["nonce"]
    done = await node.request("update", "sys/generate-root-token/update", key=share, nonce=nonce)
    decoded = await node.request("update", "sys/decode-token", "", encoded_token=done.data["encoded_token"], otp=otp)
    lookup = await node.request("read", "auth/token/lookup-self", decoded.data["token"])
    assert lookup.data["policies"] == ["root"]


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"encoded_token": "AA", "otp": "longer"},
        {"encoded_token": "!!", "otp": "x"},
        {"encoded_token": "A" * 9, "otp": "é"},
    ],
)
async def test_decode_token_rejects_invalid_input(node, fields):
    assert isinstance(await node.expect_error("update", "sys/decode-token", "", **fields), errors.BadRequest)


async def test_raw_endpoint_is_disabled_by_default(node):
    assert isinstance(await node.expect_error("read", "sys/raw/core/mounts"), errors.UnsupportedPath)


async def test_sys_raw_reads_storage_entries_but_not_key_material():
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
            "token/vault-batch-keys",
        ):
            error = await node.expect_error("read", f"sys/raw/{path}")
            assert error.messages == (f'cannot access "{path}"',)
        mount = (await node.request("list", "sys/raw/core/mounts/")).data["keys"][0]
        value = await node.request("read", f"sys/raw/core/mounts/{mount}", encoding="base64")
        assert base64.b64decode(value.data["value"])


async def test_sys_raw_ignores_a_path_query_parameter():
    async with running_node(raw_endpoint=True) as node:
        await node.request("update", "sys/raw/core/mine", value="hidden")
        rules = 'path "sys/raw*" { capabilities = ["read", "list", "sudo"] }\npath "sys/raw/core/*" { capabilities = ["deny"] }'
        await node.request("update", "sys/policies/acl/looker", policy=rules)
        reader = (await node.request("update", "auth/token/create", policies=["looker"])).auth.client_token
        assert isinstance(await node.expect_error("read", "sys/raw/core/mine", reader), errors.PermissionDenied)
        with pytest.raises(KeyInvalid):
            await node.request("read", "sys/raw", reader, path="core/mine")
        listing = await node.request("list", "sys/raw", reader, path="core/")
        assert listing.data == (await node.request("list", "sys/raw", reader)).data


async def test_decode_token_rejects_oversized_input(node):
    error = await node.expect_error(
        "update", "sys/decode-token", "", encoded_token="A" * (1 << 20), otp="A" * (3 << 18)
    )
    assert (type(error), "longer than" in error.messages[0]) == (errors.BadRequest, True)


async def test_sys_raw_rejects_every_operation_on_protected_core_paths():
    names = ("recovery-config", "recovery-key", "raft/x", "config/site", "site/x", "shamir-kek", "backup/x")
    async with running_node(raw_endpoint=True) as node:
        for name in names:
            for operation in ("read", "update", "delete", "list"):
                assert "cannot access" in str(await node.expect_error(operation, f"sys/raw/core/{name}"))
