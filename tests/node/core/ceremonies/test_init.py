"""Initialization happens once, uses Vault's error messages, and always returns the keys once they are stored."""

import asyncio
import base64
from types import SimpleNamespace

import pytest

from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.seal.shares import ShareConfig

SIGNING_ONLY = (
    "mDMEawT6rhYJKwYBBAHaRw8BAQdA/jjZbCx5WnOoz0IF7aINz1be/0JLZF88Wk+QBpHu0RS0ElMgPHNAZXhhbXBsZS50ZXN0PoiQBBMWCAA4FiEE"
    "1VQ6DrUXSSJylk7fkbIYaQAqxGAFAmsE+q4CGwMFCwkIBwIGFQoJCAsCBBYCAwECHgECF4AACgkQkbIYaQAqxGDlVgEA99AHTmQRwkkfZRf2r6jS"
    "ny6hmKxd+o6cYwwvsxhs1d8A/R7u2ApPpl1wWzAbTidR8Tvrslc/J/gaLbE4rbsrZFYK"
)


async def test_init_returns_hex_and_base64_keys_and_stays_sealed(harness):
    response = await harness.init(5, 3)
    assert set(response) == {"keys", "keys_base64", "root_token"}
    assert len(response["keys"]) == 5
    assert all(len(bytes.fromhex(key)) == 33 for key in response["keys"])
    assert [base64.b64decode(key).hex() for key in response["keys_base64"]] == response["keys"]
    assert response["root_token"].startswith("hvs.")
    assert harness.events == ["unsealed", "token", "sealing"]
    assert await harness.request("GET", "init") == {"initialized": True}
    status = await harness.request("GET", "seal-status")
    assert (status["sealed"], status["t"], status["n"], status["initialized"]) == (True, 3, 5, True)


async def test_single_share_is_the_32_byte_key(harness):
    response = await harness.init(1, 1)
    assert len(bytes.fromhex(response["keys"][0])) == 32
    assert (await harness.unseal(response["keys_base64"][0]))["sealed"] is False


async def test_second_init_is_rejected(harness):
    await harness.init()
    for body in ({"secret_shares": 1, "secret_threshold": 1}, {}, None, {"secret_shares": 900}):
        with pytest.raises(BadRequest, match=r"^Vault is already initialized$"):
            await harness.request("POST", "init", body)


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({}, "invalid seal configuration: shares must be at least one"),
        (None, "invalid seal configuration: shares must be at least one"),
        ({"secret_shares": 5}, "invalid seal configuration: threshold must be at least one"),
        (
            {"secret_shares": 5, "secret_threshold": 1},
            "invalid seal configuration: threshold must be greater than one for multiple shares",
        ),
        (
            {"secret_shares": 1, "secret_threshold": 2},
            "invalid seal configuration: threshold cannot be larger than shares",
        ),
        ({"secret_shares": 256, "secret_threshold": 2}, "invalid seal configuration: shares must be less than 256"),
        (
            {"secret_shares": 3, "secret_threshold": 2, "pgp_keys": ["abc"]},
            "invalid seal configuration: count mismatch between number of provided PGP keys and number of shares",
        ),
        (
            {"secret_shares": 1, "secret_threshold": 1, "pgp_keys": ["abc"]},
            "invalid seal configuration: error decoding given PGP key: illegal base64 data",
        ),
        (
            {"secret_shares": 1, "secret_threshold": 1, "pgp_keys": [SIGNING_ONLY]},
            "invalid seal configuration: error parsing given PGP key: No suitable encryption subkey",
        ),
        (
            {"secret_shares": 1, "secret_threshold": 1, "pgp_keys": ["A" * 70_000]},
            "invalid seal configuration: error decoding given PGP key: longer than",
        ),
        (
            {"secret_shares": 1, "secret_threshold": 1, "root_token_pgp_key": "YWJj"},
            "error parsing given PGP key: ",
        ),
        (
            {"secret_shares": 3, "secret_threshold": 2, "recovery_shares": 3, "recovery_threshold": 2},
            "parameters recovery_shares,recovery_threshold not applicable to seal type shamir",
        ),
        ({"secret_shares": "5"}, "failed to decode JSON input: "),
        ({"secret_shares": 10**30, "secret_threshold": 2}, "invalid seal configuration: shares must be less than 256"),
        ({"pgp_keys": "abc"}, "failed to decode JSON input: "),
        ([], "failed to decode JSON input: "),
    ],
)
async def test_invalid_init_request_is_rejected_and_changes_nothing(harness, body, message):
    with pytest.raises(BadRequest) as raised:
        await harness.request("POST", "init", body)
    assert raised.value.messages[0].startswith(message)
    assert "Stack" not in raised.value.messages[0]
    assert harness.events == []
    assert await harness.request("GET", "init") == {"initialized": False}


async def test_shares_and_root_token_can_be_encrypted_with_pgp(harness, key_holder):
    response = await harness.init(2, 2, pgp_keys=[key_holder.key, key_holder.key], root_token_pgp_key=key_holder.key)
    assert key_holder.read(base64.b64decode(response["root_token"])).decode() == harness.tokens[0]
    shares = [key_holder.read(base64.b64decode(key)).decode() for key in response["keys_base64"]]
    assert [base64.b64decode(key).hex() for key in response["keys_base64"]] == response["keys"]
    assert (await harness.unseal(*shares))["sealed"] is False


async def test_keys_are_returned_even_if_root_token_creation_fails(harness, capsys):
    harness.fail_next = RuntimeError("disk full")
    response = await harness.init(1, 1)
    assert response["root_token"] == ""
    (warning,) = response["warnings"]
    assert "no root token could be created: disk full" in warning
    assert "operator generate-root" in warning
    logged = "".join(capsys.readouterr())
    assert "disk full" in logged
    assert "Traceback" not in logged, "a traceback may be rendered with local variables, and one of them is a key"
    assert harness.seal_manager.is_sealed
    assert (await harness.unseal(response["keys"][0]))["sealed"] is False


async def test_plaintext_records_contain_no_key_share(harness):
    response = await harness.init(3, 2)
    stored = b"".join(harness.store.barrier.get_plain(path) or b"" for path in PLAIN_PATHS)
    for key in response["keys"]:
        assert bytes.fromhex(key)[:-1] not in stored


PLAIN_PATHS = ("core/seal-config", "core/hsm/barrier-unseal-keys", "core/recovery-config", "core/recovery-key")


async def test_init_with_auto_unseal_returns_recovery_keys_and_stays_unsealed(static_harness):
    response = await static_harness.request("PUT", "init", {"recovery_shares": 3, "recovery_threshold": 2})
    assert response["keys"] == response["keys_base64"] == []
    assert len(response["recovery_keys"]) == len(response["recovery_keys_base64"]) == 3
    status = await static_harness.request("GET", "seal-status")
    assert (status["sealed"], status["type"], status["t"], status["n"]) == (False, "static", 2, 3)
    assert (status["recovery_seal"], status["recovery_seal_type"]) == (True, "shamir")


async def test_recovery_keys_are_optional(static_harness):
    response = await static_harness.request("PUT", "init", {})
    assert set(response) == {"keys", "keys_base64", "root_token"}


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"secret_shares": 1}, "invalid recovery configuration: threshold must be at least one"),
        (
            {"secret_shares": 3, "secret_threshold": 3, "recovery_shares": 5, "recovery_threshold": 3},
            "parameters secret_shares not applicable to seal type static: they differ from recovery_shares",
        ),
        ({"pgp_keys": ["x"], "recovery_pgp_keys": ["y"]}, "parameters pgp_keys not applicable to seal type static"),
        ({"recovery_shares": 5}, "invalid recovery configuration: threshold must be at least one"),
        ({"recovery_threshold": 2}, "invalid recovery configuration: shares must be at least one"),
        ({"recovery_pgp_keys": ["x"]}, "invalid recovery configuration: "),
    ],
)
async def test_invalid_recovery_configuration_is_rejected(static_harness, body, message):
    with pytest.raises(BadRequest) as raised:
        await static_harness.request("PUT", "init", body)
    assert raised.value.messages[0].startswith(message)


@pytest.mark.parametrize("defaults", [{}, {"recovery_shares": 5, "recovery_threshold": 3}], ids=["api", "vault-cli"])
async def test_key_shares_become_recovery_shares_with_auto_unseal(static_harness, defaults):
    response = await static_harness.init(5, 3, **defaults)
    assert (len(response["recovery_keys"]), response["keys"]) == (5, [])
    assert response["root_token"] == static_harness.tokens[0]
    assert "These are recovery keys" in response["warnings"][0]
    status = await static_harness.unseal(*response["recovery_keys"][:3])
    assert (status["sealed"], status["n"], status["t"]) == (False, 5, 3)


async def test_pgp_keys_encrypt_the_recovery_shares_with_auto_unseal(static_harness, key_holder):
    response = await static_harness.init(1, 1, pgp_keys=[key_holder.key])
    share = key_holder.read(base64.b64decode(response["recovery_keys_base64"][0])).decode()
    await static_harness.seal_manager.key_store.check_recovery_key(bytes.fromhex(share))


async def test_failed_init_without_recovery_keys_advises_emptying_the_storage_and_initializing_again(static_harness):
    static_harness.fail_next = RuntimeError("disk full")
    response = await static_harness.request("PUT", "init", {})
    assert "empty the storage, and initialize again" in response["warnings"][0]


async def test_init_that_waits_behind_an_invitation_creates_no_second_cluster(harness):
    invitation = SimpleNamespace(seal_kind="shamir", share_config=ShareConfig(3, 2), abort_join=list)
    _, error = await asyncio.gather(
        harness.seal_manager.accept_invitation(invitation), harness.init(), return_exceptions=True
    )
    assert "already initialized" in str(error)
    assert not harness.seal_manager.key_store.is_initialized


async def test_initialized_node_does_not_join_a_cluster_that_invites_it(unsealed_static):
    join_keys = []

    async def join(join_key):
        join_keys.append(join_key)

    kind, share_config, wrapped_join_key = unsealed_static.seal_manager.key_store.build_join_seal_info()
    await unsealed_static.seal_manager.accept_invitation(
        SimpleNamespace(
            seal_kind=kind, share_config=share_config, wrapped_join_key=wrapped_join_key, join=join, abort_join=list
        )
    )
    assert not join_keys
