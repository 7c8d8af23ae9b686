"""Rekey: nonces, invalid shares, verification, OpenPGP encryption and recovery keys."""

import asyncio
import base64
import contextlib

import pytest
from support.harness.ceremonies import forge_share

from strongroom_node.core.ceremonies.bodies import RekeyBody
from strongroom_node.sdk.errors import BadRequest, Sealed
from strongroom_storage.errors import LogBusy
from strongroom_storage.write_future import WriteFuture

IDLE = {
    "nonce": "",
    "started": False,
    "t": 0,
    "n": 0,
    "progress": 0,
    "required": 3,
    "pgp_fingerprints": None,
    "backup": False,
    "verification_required": False,
}


async def start_rekey(harness, shares=3, threshold=2, path="rekey", **options):
    return await harness.request(
        "PUT", f"{path}/init", {"secret_shares": shares, "secret_threshold": threshold, **options}
    )


async def submit_shares(harness, nonce, *keys, step="rekey/update"):
    response = {}
    for key in keys:
        response = await harness.request("PUT", step, {"key": key, "nonce": nonce})
    return response


async def test_new_shares_replace_the_old_ones(unsealed):
    await unsealed.write(b"kept")
    assert await unsealed.request("GET", "rekey/init") == IDLE
    started = await start_rekey(unsealed)
    assert started == {**IDLE, "nonce": started["nonce"], "started": True, "t": 2, "n": 3}
    assert len(started["nonce"]) == 36
    assert (await submit_shares(unsealed, started["nonce"], *unsealed.keys[:2]))["progress"] == 2
    completed = await submit_shares(unsealed, started["nonce"], unsealed.keys[4])
    assert set(completed) == {
        "nonce",
        "complete",
        "keys",
        "keys_base64",
        "pgp_fingerprints",
        "backup",
        "verification_required",
    }
    assert (completed["complete"], len(completed["keys"]), completed["pgp_fingerprints"]) == (True, 3, None)
    assert await unsealed.request("GET", "rekey/init") == {**IDLE, "required": 2}
    assert unsealed.read() == b"kept"
    await unsealed.seal_manager.seal()
    with pytest.raises(BadRequest):
        await unsealed.unseal(*unsealed.keys[:2])
    assert (await unsealed.unseal(*completed["keys"][1:]))["sealed"] is False
    assert unsealed.read() == b"kept"


async def test_rekey_can_change_to_a_single_share_and_back_to_several(unsealed):
    single_share = await submit_shares(unsealed, (await start_rekey(unsealed, 1, 1))["nonce"], *unsealed.keys[:3])
    assert len(bytes.fromhex(single_share["keys"][0])) == 32
    two_shares = await submit_shares(unsealed, (await start_rekey(unsealed, 2, 2))["nonce"], single_share["keys"][0])
    await unsealed.seal_manager.seal()
    assert (await unsealed.unseal(*two_shares["keys"]))["sealed"] is False


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({}, "invalid rekey seal configuration: shares must be at least one"),
        ({"secret_shares": 5}, "invalid rekey seal configuration: threshold must be at least one"),
        (
            {"secret_shares": 5, "secret_threshold": 1},
            "invalid rekey seal configuration: threshold must be greater than one for multiple shares",
        ),
        ({"secret_shares": 300, "secret_threshold": 2}, "invalid rekey seal configuration: shares must be less than"),
        ({"backup": True}, "cannot request a backup of the new keys without providing PGP keys for encryption"),
        (
            {"secret_shares": 2, "secret_threshold": 2, "pgp_keys": ["x"]},
            "incorrect number of PGP keys for rekey",
        ),
        (
            {"secret_shares": 1, "secret_threshold": 1, "pgp_keys": ["YWJj"]},
            "invalid rekey seal configuration: error parsing given PGP key: ",
        ),
        ({"secret_shares": "1"}, "failed to decode JSON input: "),
    ],
)
async def test_invalid_rekey_configuration_is_rejected(unsealed, body, message):
    with pytest.raises(BadRequest) as raised:
        await unsealed.request("PUT", "rekey/init", body)
    assert raised.value.messages[0].startswith(message)
    assert await unsealed.request("GET", "rekey/init") == IDLE


async def test_concurrent_rekey_is_rejected_and_cancel_resets_the_progress(unsealed):
    nonce = (await start_rekey(unsealed))["nonce"]
    with pytest.raises(BadRequest, match="rekey already in progress"):
        await start_rekey(unsealed)
    await submit_shares(unsealed, nonce, unsealed.keys[0])
    assert await unsealed.request("DELETE", "rekey/init") is None
    assert await unsealed.request("GET", "rekey/init") == IDLE
    assert await unsealed.request("DELETE", "rekey/init") is None
    with pytest.raises(BadRequest, match="no barrier rekey in progress"):
        await submit_shares(unsealed, nonce, unsealed.keys[0])


async def test_nonce_of_another_rekey_is_rejected(unsealed):
    old = (await start_rekey(unsealed))["nonce"]
    await unsealed.request("DELETE", "rekey/init")
    new = (await start_rekey(unsealed))["nonce"]
    for nonce in ("", "x", old, None):
        with pytest.raises(BadRequest, match=f'incorrect nonce supplied; nonce for this rekey operation is "{new}"'):
            await submit_shares(unsealed, nonce, unsealed.keys[0])
    assert (await unsealed.request("GET", "rekey/init"))["progress"] == 0


async def test_wrong_shares_reset_the_progress(unsealed):
    nonce = (await start_rekey(unsealed))["nonce"]
    for forged in (
        "11" * 33,
        unsealed.keys[2][:-2],
        unsealed.keys[2][:-2] + unsealed.keys[0][-2:],
        unsealed.keys[2][:-2] + "00",
    ):
        with pytest.raises(BadRequest):
            await submit_shares(unsealed, nonce, *unsealed.keys[:2], forged)
        assert (await unsealed.request("GET", "rekey/init"))["progress"] == 0
    with pytest.raises(BadRequest, match="already been provided during this generation operation"):
        await submit_shares(unsealed, nonce, unsealed.keys[0], unsealed.keys[0])
    await unsealed.seal_manager.seal()
    assert (await unsealed.unseal(*unsealed.keys[:3]))["sealed"] is False


@pytest.mark.parametrize("step", ["rekey/update", "rekey/verify", "generate-root/update"])
@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({}, "'key' must be specified in request body as JSON"),
        (None, "'key' must be specified in request body as JSON"),
        ({"key": "zz"}, "'key' must be a valid hex or base64 string"),
        ({"key": "AAAA"}, "key is shorter than minimum 16 bytes"),
        ({"key": "00" * 40}, "key is longer than maximum 33 bytes"),
        ({"key": {"a": 1}}, "failed to decode JSON input: "),
    ],
)
async def test_malformed_share_is_rejected(unsealed, step, body, message):
    with pytest.raises(BadRequest) as raised:
        await unsealed.request("PUT", step, body)
    assert raised.value.messages[0].startswith(message)


async def test_old_shares_stay_valid_until_verification_completes(unsealed):
    started = await start_rekey(unsealed, 2, 2, require_verification=True)
    completed = await submit_shares(unsealed, started["nonce"], *unsealed.keys[:3])
    nonce = completed["verification_nonce"]
    assert (completed["complete"], completed["verification_required"]) == (True, True)
    assert (await unsealed.request("GET", "rekey/init"))["verification_nonce"] == nonce
    assert await unsealed.request("GET", "rekey/verify") == {
        "nonce": nonce,
        "started": True,
        "t": 2,
        "n": 2,
        "progress": 0,
    }
    with pytest.raises(BadRequest, match="rekey operation already finished"):
        await submit_shares(unsealed, started["nonce"], unsealed.keys[0])
    with pytest.raises(BadRequest, match="rekey already in progress"):
        await start_rekey(unsealed)
    with pytest.raises(BadRequest, match="incorrect nonce supplied; nonce for this verify operation"):
        await submit_shares(unsealed, started["nonce"], completed["keys"][0], step="rekey/verify")
    assert (await submit_shares(unsealed, nonce, completed["keys"][0], step="rekey/verify"))["progress"] == 1
    with pytest.raises(BadRequest, match="already been provided during this verify operation"):
        await submit_shares(unsealed, nonce, completed["keys"][0], step="rekey/verify")
    with pytest.raises(BadRequest, match="rekey verification failed; incorrect key shares supplied"):
        await submit_shares(unsealed, nonce, forge_share(completed["keys"][0]), step="rekey/verify")
    second_nonce = (await unsealed.request("GET", "rekey/verify"))["nonce"]
    assert second_nonce != nonce
    with pytest.raises(BadRequest, match="incorrect nonce"):
        await submit_shares(unsealed, nonce, completed["keys"][0], step="rekey/verify")
    third_nonce = (await unsealed.request("DELETE", "rekey/verify"))["nonce"]
    assert third_nonce not in {second_nonce, nonce}
    assert (await unsealed.request("GET", "seal-status"))["t"] == 3
    last = await submit_shares(unsealed, third_nonce, *completed["keys"], step="rekey/verify")
    assert last == {"nonce": third_nonce, "complete": True}
    assert (await unsealed.request("GET", "seal-status"))["t"] == 2
    with pytest.raises(BadRequest, match="no rekey configuration found"):
        await unsealed.request("GET", "rekey/verify")
    await unsealed.seal_manager.seal()
    assert (await unsealed.unseal(*completed["keys"]))["sealed"] is False


async def test_a_rekey_cancelled_before_verification_changes_nothing(unsealed):
    started = await start_rekey(unsealed, 2, 2, require_verification=True)
    completed = await submit_shares(unsealed, started["nonce"], *unsealed.keys[:3])
    await unsealed.request("DELETE", "rekey/init")
    with pytest.raises(BadRequest, match="no rekey in progress"):
        await submit_shares(unsealed, completed["verification_nonce"], completed["keys"][0], step="rekey/verify")
    await unsealed.seal_manager.seal()
    assert (await unsealed.unseal(*unsealed.keys[:3]))["sealed"] is False


async def test_new_shares_are_encrypted_with_pgp_and_backed_up(unsealed, key_holder):
    started = await start_rekey(unsealed, 2, 2, pgp_keys=[key_holder.key, key_holder.key], backup=True)
    assert started["pgp_fingerprints"] == [key_holder.fingerprint] * 2
    assert started["backup"] is True
    completed = await submit_shares(unsealed, started["nonce"], *unsealed.keys[:3])
    assert completed["pgp_fingerprints"] == [key_holder.fingerprint] * 2
    backup = unsealed.seal_manager.rekey.read_backup()
    assert backup == {
        "nonce": started["nonce"],
        "keys": {key_holder.fingerprint: completed["keys"]},
        "keys_base64": {key_holder.fingerprint: completed["keys_base64"]},
    }
    shares = [key_holder.read(base64.b64decode(key)).decode() for key in completed["keys_base64"]]
    await unsealed.seal_manager.seal()
    with pytest.raises(Sealed):
        unsealed.seal_manager.rekey.read_backup()
    assert (await unsealed.unseal(*shares))["sealed"] is False
    await unsealed.seal_manager.rekey.delete_backup()
    await unsealed.seal_manager.rekey.delete_backup()
    with pytest.raises(BadRequest, match="no backed-up keys found"):
        unsealed.seal_manager.rekey.read_backup()


async def test_all_shares_are_verified_at_once_and_repeatedly(unsealed):
    nonce = (await start_rekey(unsealed))["nonce"]
    for key in unsealed.keys[:3]:
        keys = (await unsealed.request("PUT", "rekey/update", {"key": key, "nonce": nonce, "auto_verify": True})).get(
            "keys"
        )
    for wrong_keys in (keys[:1], [keys[0], forge_share(keys[0])]):
        with pytest.raises(BadRequest, match="these keys are not in effect"):
            await unsealed.request("PUT", "rekey/verify", {"keys": wrong_keys})
    with pytest.raises(BadRequest, match="shorter than minimum"):
        await unsealed.request("PUT", "rekey/verify", {"keys": ["qg=="]})
    for valid_keys in (unsealed.keys, keys, keys):
        assert await unsealed.request("PUT", "rekey/verify", {"keys": valid_keys}) == {"complete": True}
    assert await unsealed.request("GET", "rekey/init") == {**IDLE, "required": 2}
    with pytest.raises(BadRequest, match="these keys are not in effect"):
        await unsealed.request("PUT", "rekey/verify", {"keys": unsealed.keys})


async def test_step_down_discards_only_a_rekey_that_awaits_verification(unsealed):
    rekey = unsealed.seal_manager.rekey
    nonce = (await start_rekey(unsealed, require_verification=True))["nonce"]
    rekey.discard_unverified_key()
    await submit_shares(unsealed, nonce, *unsealed.keys[:3])
    rekey.discard_unverified_key()
    assert rekey.get_status() == IDLE


@pytest.mark.parametrize("is_manual", [False, True])
async def test_unverified_first_recovery_keys_are_replaced_unless_holders_verify_them(static_harness, is_manual):
    await static_harness.init(0, 0)
    rekey = static_harness.seal_manager.rekey_recovery
    body = RekeyBody(1, 1, require_verification=is_manual, auto_verify=not is_manual)
    responses = [await rekey.create_first_recovery_keys(body)]
    with pytest.raises(BadRequest, match="already in progress") if is_manual else contextlib.nullcontext():
        responses.append(await rekey.create_first_recovery_keys(body))
    assert rekey.lacks_recovery_keys
    await rekey.verify_shares(responses[-1]["keys"])
    assert not rekey.lacks_recovery_keys


async def test_ceremonies_are_rejected_while_sealed(harness):
    for path in ("rekey/init", "rekey/update", "rekey/verify", "rekey-recovery-key/init", "generate-root/attempt"):
        for method in ("GET", "PUT", "DELETE"):
            with pytest.raises(Sealed):
                await harness.request(method, path, {})


# Recovery keys


async def test_recovery_rekey_is_rejected_with_a_shamir_seal(unsealed):
    for path in ("init", "update", "verify"):
        with pytest.raises(BadRequest, match="recovery rekeying not supported"):
            await unsealed.request("PUT", f"rekey-recovery-key/{path}", {"key": unsealed.keys[0], "nonce": "x"})


async def test_recovery_rekey_replaces_the_recovery_key(unsealed_static):
    harness, path = unsealed_static, "rekey-recovery-key"
    nonce = (await start_rekey(harness, 2, 2, path=path))["nonce"]
    with pytest.raises(BadRequest, match="recovery key does not match submitted values"):
        await submit_shares(harness, nonce, harness.keys[0], forge_share(harness.keys[0]), step=f"{path}/update")
    with pytest.raises(BadRequest, match="provided during this rekey operation"):
        await submit_shares(harness, nonce, harness.keys[0], harness.keys[0], step=f"{path}/update")
    completed = await submit_shares(harness, nonce, harness.keys[1], step=f"{path}/update")
    assert len(completed["keys"]) == 2
    nonce = (await start_rekey(harness, 1, 1, path=path, require_verification=True))["nonce"]
    with pytest.raises(BadRequest):
        await submit_shares(harness, nonce, *harness.keys[:2], step=f"{path}/update")
    last = await submit_shares(harness, nonce, *completed["keys"], step=f"{path}/update")
    await submit_shares(harness, last["verification_nonce"], last["keys"][0], step=f"{path}/verify")
    await harness.seal_manager.seal()
    assert (await harness.unseal(last["keys"][0]))["sealed"] is False


async def test_rekey_with_recovery_shares_replaces_the_root_key_and_returns_no_shares(unsealed_static):
    harness = unsealed_static
    await harness.write(b"kept")
    for options in ({"require_verification": True}, {"secret_shares": 1, "pgp_keys": ["x"]}):
        with pytest.raises(BadRequest, match="not supported when"):
            await start_rekey(
                harness, **{"shares": 1, "threshold": 1, **{k: v for k, v in options.items() if k != "secret_shares"}}
            )
    started = await start_rekey(harness, 5, 3)
    assert (started["t"], started["n"], started["required"]) == (1, 1, 2)
    before = harness.store.barrier.keys.root_key()
    completed = await submit_shares(harness, started["nonce"], *harness.keys[:2])
    assert (completed["complete"], completed["keys"]) == (True, [])
    assert harness.store.barrier.keys.root_key() != before
    harness.store.barrier.seal()
    await harness.seal_manager.start()
    assert harness.read() == b"kept"


async def test_rekey_is_rejected_without_recovery_keys(static_harness):
    await static_harness.request("PUT", "init", {})
    for path in ("rekey", "rekey-recovery-key"):
        nonce = (await start_rekey(static_harness, 1, 1, path=path))["nonce"]
        with pytest.raises(BadRequest, match="no recovery key found"):
            await submit_shares(static_harness, nonce, "11" * 32, step=f"{path}/update")


async def test_rekey_completes_if_its_client_disconnects(unsealed, monkeypatch):
    await unsealed.write(b"kept")
    started = await start_rekey(unsealed, 2, 2, require_verification=True)
    completed = await submit_shares(unsealed, started["nonce"], *unsealed.keys[:3])
    nonce = completed["verification_nonce"]
    await submit_shares(unsealed, nonce, completed["keys"][0], step="rekey/verify")
    log = unsealed.store.barrier._log
    submit, submitted, release = log.submit, asyncio.Event(), asyncio.Event()

    waiting = []

    def submit_slowly(operations):
        future = WriteFuture()

        async def commit_later():
            await release.wait()
            future.resolve(await submit(operations))

        waiting.append(asyncio.ensure_future(commit_later()))
        submitted.set()
        return future

    monkeypatch.setattr(log, "submit", submit_slowly)
    client = asyncio.ensure_future(submit_shares(unsealed, nonce, completed["keys"][1], step="rekey/verify"))
    await asyncio.wait_for(submitted.wait(), 60)
    client.cancel()
    with pytest.raises(asyncio.CancelledError):
        await client
    release.set()
    await unsealed.request("DELETE", "rekey/init")  # waits until the rekey step has finished
    await unsealed.store.barrier.keyring.rotate()
    await unsealed.seal_manager.seal()
    assert (await unsealed.unseal(*completed["keys"]))["sealed"] is False
    assert unsealed.read() == b"kept"


async def test_rekey_whose_commit_is_rejected_changes_nothing(unsealed, monkeypatch):
    nonce = (await start_rekey(unsealed, 1, 1))["nonce"]
    log = unsealed.store.barrier._log

    def reject():
        raise LogBusy("too many writes wait")

    monkeypatch.setattr(log, "admit", reject)
    with pytest.raises(LogBusy):
        await submit_shares(unsealed, nonce, *unsealed.keys[:3])
    monkeypatch.undo()
    assert (await unsealed.request("GET", "rekey/init"))["progress"] == 0
    await unsealed.seal_manager.seal()
    assert (await unsealed.unseal(*unsealed.keys[:3]))["sealed"] is False


async def test_first_recovery_keys_are_not_replaced_by_a_concurrent_request(static_harness):
    await static_harness.request("PUT", "init", {})
    rekey = static_harness.seal_manager.rekey_recovery
    body = RekeyBody(secret_shares=1, secret_threshold=1)
    requests = (rekey.create_first_recovery_keys(body) for _ in range(2))
    first, second = await asyncio.gather(*requests, return_exceptions=True)
    assert "recovery keys already exist" in str(second)
    await static_harness.seal_manager.key_store.check_recovery_key(bytes.fromhex(first["keys"][0]))


async def test_backup_of_the_first_recovery_keys_requires_pgp_keys(static_harness):
    await static_harness.request("PUT", "init", {})
    rekey = static_harness.seal_manager.rekey_recovery
    with pytest.raises(BadRequest, match="without providing PGP keys"):
        await rekey.create_first_recovery_keys(RekeyBody(secret_shares=1, secret_threshold=1, backup=True))
    assert rekey.lacks_recovery_keys


@pytest.mark.parametrize(
    ("path", "body"), [("rekey/init", {"secret_shares": 1, "secret_threshold": 1}), ("generate-root/attempt", {})]
)
async def test_ceremony_that_waits_behind_a_seal_request_does_not_start(unsealed, path, body):
    """Sealing discards all ceremonies, so this one would be in progress after the next unseal."""
    release = asyncio.Event()
    seal_manager = unsealed.seal_manager
    steps = (
        seal_manager.key_store.run_exclusive(release.wait),
        seal_manager.seal(),
        unsealed.request("PUT", path, body),
    )
    results = asyncio.gather(*steps, return_exceptions=True)
    for _ in range(10):  # lets each step reach the ceremony lock
        await asyncio.sleep(0)
    release.set()
    assert isinstance((await results)[-1], Sealed)
    await unsealed.unseal(*unsealed.keys[:3])
    assert not (await unsealed.request("GET", path))["started"]
