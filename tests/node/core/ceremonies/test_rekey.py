"""Rekeying: nonces, wrong sets, verification, people with OpenPGP keys, recovery keys."""

import asyncio
import base64

import pytest
from support.harness.ceremonies import forged_beside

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


async def begin(harness, shares=3, threshold=2, path="rekey", **more):
    return await harness.request(
        "PUT", f"{path}/init", {"secret_shares": shares, "secret_threshold": threshold, **more}
    )


async def give(harness, nonce, *keys, step="rekey/update"):
    answer = {}
    for key in keys:
        answer = await harness.request("PUT", step, {"key": key, "nonce": nonce})
    return answer


async def test_new_shares_replace_the_old_ones(opened):
    await opened.write(b"kept")
    assert await opened.request("GET", "rekey/init") == IDLE
    started = await begin(opened)
    assert started == {**IDLE, "nonce": started["nonce"], "started": True, "t": 2, "n": 3}
    assert len(started["nonce"]) == 36
    assert (await give(opened, started["nonce"], *opened.keys[:2]))["progress"] == 2
    done = await give(opened, started["nonce"], opened.keys[4])
    assert set(done) == {
        "nonce",
        "complete",
        "keys",
        "keys_base64",
        "pgp_fingerprints",
        "backup",
        "verification_required",
    }
    assert (done["complete"], len(done["keys"]), done["pgp_fingerprints"]) == (True, 3, None)
    assert await opened.request("GET", "rekey/init") == {**IDLE, "required": 2}
    assert opened.read() == b"kept"
    await opened.seal_manager.seal()
    with pytest.raises(BadRequest):
        await opened.unseal(*opened.keys[:2])
    assert (await opened.unseal(*done["keys"][1:]))["sealed"] is False
    assert opened.read() == b"kept"


async def test_a_rekey_to_one_share_and_back(opened):
    one = await give(opened, (await begin(opened, 1, 1))["nonce"], *opened.keys[:3])
    assert len(bytes.fromhex(one["keys"][0])) == 32
    two = await give(opened, (await begin(opened, 2, 2))["nonce"], one["keys"][0])
    await opened.seal_manager.seal()
    assert (await opened.unseal(*two["keys"]))["sealed"] is False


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
async def test_bad_orders_are_refused(opened, body, message):
    with pytest.raises(BadRequest) as refused:
        await opened.request("PUT", "rekey/init", body)
    assert refused.value.messages[0].startswith(message)
    assert await opened.request("GET", "rekey/init") == IDLE


async def test_only_one_rekey_at_a_time_and_any_can_be_cancelled(opened):
    nonce = (await begin(opened))["nonce"]
    with pytest.raises(BadRequest, match="rekey already in progress"):
        await begin(opened)
    await give(opened, nonce, opened.keys[0])
    assert await opened.request("DELETE", "rekey/init") is None
    assert await opened.request("GET", "rekey/init") == IDLE
    assert await opened.request("DELETE", "rekey/init") is None
    with pytest.raises(BadRequest, match="no barrier rekey in progress"):
        await give(opened, nonce, opened.keys[0])


async def test_the_nonce_of_another_rekey_is_refused(opened):
    old = (await begin(opened))["nonce"]
    await opened.request("DELETE", "rekey/init")
    new = (await begin(opened))["nonce"]
    for nonce in ("", "x", old, None):
        with pytest.raises(BadRequest, match=f'incorrect nonce supplied; nonce for this rekey operation is "{new}"'):
            await give(opened, nonce, opened.keys[0])
    assert (await opened.request("GET", "rekey/init"))["progress"] == 0


async def test_wrong_shares_begin_again_from_nothing(opened):
    nonce = (await begin(opened))["nonce"]
    for forged in (
        "11" * 33,
        opened.keys[2][:-2],
        opened.keys[2][:-2] + opened.keys[0][-2:],
        opened.keys[2][:-2] + "00",
    ):
        with pytest.raises(BadRequest):
            await give(opened, nonce, *opened.keys[:2], forged)
        assert (await opened.request("GET", "rekey/init"))["progress"] == 0
    with pytest.raises(BadRequest, match="already been provided during this generation operation"):
        await give(opened, nonce, opened.keys[0], opened.keys[0])
    await opened.seal_manager.seal()
    assert (await opened.unseal(*opened.keys[:3]))["sealed"] is False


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
async def test_what_is_no_share_is_refused(opened, step, body, message):
    with pytest.raises(BadRequest) as refused:
        await opened.request("PUT", step, body)
    assert refused.value.messages[0].startswith(message)


async def test_verification_keeps_the_old_shares_until_the_new_ones_came_back(opened):
    started = await begin(opened, 2, 2, require_verification=True)
    done = await give(opened, started["nonce"], *opened.keys[:3])
    nonce = done["verification_nonce"]
    assert (done["complete"], done["verification_required"]) == (True, True)
    assert (await opened.request("GET", "rekey/init"))["verification_nonce"] == nonce
    assert await opened.request("GET", "rekey/verify") == {
        "nonce": nonce,
        "started": True,
        "t": 2,
        "n": 2,
        "progress": 0,
    }
    with pytest.raises(BadRequest, match="rekey operation already finished"):
        await give(opened, started["nonce"], opened.keys[0])
    with pytest.raises(BadRequest, match="rekey already in progress"):
        await begin(opened)
    with pytest.raises(BadRequest, match="incorrect nonce supplied; nonce for this verify operation"):
        await give(opened, started["nonce"], done["keys"][0], step="rekey/verify")
    assert (await give(opened, nonce, done["keys"][0], step="rekey/verify"))["progress"] == 1
    with pytest.raises(BadRequest, match="already been provided during this verify operation"):
        await give(opened, nonce, done["keys"][0], step="rekey/verify")
    with pytest.raises(BadRequest, match="rekey verification failed; incorrect key shares supplied"):
        await give(opened, nonce, forged_beside(done["keys"][0]), step="rekey/verify")
    again = (await opened.request("GET", "rekey/verify"))["nonce"]
    assert again != nonce
    with pytest.raises(BadRequest, match="incorrect nonce"):
        await give(opened, nonce, done["keys"][0], step="rekey/verify")
    third = (await opened.request("DELETE", "rekey/verify"))["nonce"]
    assert third not in {again, nonce}
    assert (await opened.request("GET", "seal-status"))["t"] == 3
    last = await give(opened, third, *done["keys"], step="rekey/verify")
    assert last == {"nonce": third, "complete": True}
    assert (await opened.request("GET", "seal-status"))["t"] == 2
    with pytest.raises(BadRequest, match="no rekey configuration found"):
        await opened.request("GET", "rekey/verify")
    await opened.seal_manager.seal()
    assert (await opened.unseal(*done["keys"]))["sealed"] is False


async def test_a_rekey_cancelled_before_verification_changes_nothing(opened):
    started = await begin(opened, 2, 2, require_verification=True)
    done = await give(opened, started["nonce"], *opened.keys[:3])
    await opened.request("DELETE", "rekey/init")
    with pytest.raises(BadRequest, match="no rekey in progress"):
        await give(opened, done["verification_nonce"], done["keys"][0], step="rekey/verify")
    await opened.seal_manager.seal()
    assert (await opened.unseal(*opened.keys[:3]))["sealed"] is False


async def test_shares_for_people_and_their_backup(opened, person):
    started = await begin(opened, 2, 2, pgp_keys=[person.key, person.key], backup=True)
    assert started["pgp_fingerprints"] == [person.fingerprint] * 2
    assert started["backup"] is True
    done = await give(opened, started["nonce"], *opened.keys[:3])
    assert done["pgp_fingerprints"] == [person.fingerprint] * 2
    backup = opened.seal_manager.rekey.read_backup()
    assert backup == {
        "nonce": started["nonce"],
        "keys": {person.fingerprint: done["keys"]},
        "keys_base64": {person.fingerprint: done["keys_base64"]},
    }
    shares = [person.read(base64.b64decode(key)).decode() for key in done["keys_base64"]]
    await opened.seal_manager.seal()
    with pytest.raises(Sealed):
        opened.seal_manager.rekey.read_backup()
    assert (await opened.unseal(*shares))["sealed"] is False
    await opened.seal_manager.rekey.delete_backup()
    await opened.seal_manager.rekey.delete_backup()
    with pytest.raises(BadRequest, match="no backed-up keys found"):
        opened.seal_manager.rekey.read_backup()


async def test_ceremonies_answer_only_while_unsealed(harness):
    for path in ("rekey/init", "rekey/update", "rekey/verify", "rekey-recovery-key/init", "generate-root/attempt"):
        for method in ("GET", "PUT", "DELETE"):
            with pytest.raises(Sealed):
                await harness.request(method, path, {})


# Recovery keys


async def test_with_shares_there_are_no_recovery_keys(opened):
    for path in ("init", "update", "verify"):
        with pytest.raises(BadRequest, match="recovery rekeying not supported"):
            await opened.request("PUT", f"rekey-recovery-key/{path}", {"key": opened.keys[0], "nonce": "x"})


async def test_the_recovery_key_is_replaced_and_the_seal_stays(opened_static):
    harness, path = opened_static, "rekey-recovery-key"
    nonce = (await begin(harness, 2, 2, path=path))["nonce"]
    with pytest.raises(BadRequest, match="recovery key does not match submitted values"):
        await give(harness, nonce, harness.keys[0], forged_beside(harness.keys[0]), step=f"{path}/update")
    with pytest.raises(BadRequest, match="provided during this rekey operation"):
        await give(harness, nonce, harness.keys[0], harness.keys[0], step=f"{path}/update")
    done = await give(harness, nonce, harness.keys[1], step=f"{path}/update")
    assert len(done["keys"]) == 2
    nonce = (await begin(harness, 1, 1, path=path, require_verification=True))["nonce"]
    with pytest.raises(BadRequest):
        await give(harness, nonce, *harness.keys[:2], step=f"{path}/update")
    last = await give(harness, nonce, *done["keys"], step=f"{path}/update")
    await give(harness, last["verification_nonce"], last["keys"][0], step=f"{path}/verify")
    await harness.seal_manager.seal()
    assert (await harness.unseal(last["keys"][0]))["sealed"] is False


async def test_recovery_shares_replace_the_root_key_and_get_nothing(opened_static):
    harness = opened_static
    await harness.write(b"kept")
    for more in ({"require_verification": True}, {"secret_shares": 1, "pgp_keys": ["x"]}):
        with pytest.raises(BadRequest, match="not supported when"):
            await begin(
                harness, **{"shares": 1, "threshold": 1, **{k: v for k, v in more.items() if k != "secret_shares"}}
            )
    started = await begin(harness, 5, 3)
    assert (started["t"], started["n"], started["required"]) == (1, 1, 2)
    before = harness.store.barrier.keys.root_key()
    done = await give(harness, started["nonce"], *harness.keys[:2])
    assert (done["complete"], done["keys"]) == (True, [])
    assert harness.store.barrier.keys.root_key() != before
    harness.store.barrier.seal()
    await harness.seal_manager.start()
    assert harness.read() == b"kept"


async def test_without_recovery_keys_nothing_can_be_replaced(static_harness):
    await static_harness.request("PUT", "init", {})
    for path in ("rekey", "rekey-recovery-key"):
        nonce = (await begin(static_harness, 1, 1, path=path))["nonce"]
        with pytest.raises(BadRequest, match="no recovery key found"):
            await give(static_harness, nonce, "11" * 32, step=f"{path}/update")


async def test_a_client_that_goes_away_does_not_leave_half_a_rekey(opened, monkeypatch):
    await opened.write(b"kept")
    started = await begin(opened, 2, 2, require_verification=True)
    done = await give(opened, started["nonce"], *opened.keys[:3])
    nonce = done["verification_nonce"]
    await give(opened, nonce, done["keys"][0], step="rekey/verify")
    log = opened.store.barrier._log
    submit, submitted, release = log.submit, asyncio.Event(), asyncio.Event()

    waiting = []

    def slowly(operations):
        ticket = WriteFuture()

        async def later():
            await release.wait()
            ticket.resolve(await submit(operations))

        waiting.append(asyncio.ensure_future(later()))
        submitted.set()
        return ticket

    monkeypatch.setattr(log, "submit", slowly, raising=False)
    client = asyncio.ensure_future(give(opened, nonce, done["keys"][1], step="rekey/verify"))
    await asyncio.wait_for(submitted.wait(), 60)
    client.cancel()
    with pytest.raises(asyncio.CancelledError):
        await client
    release.set()
    await opened.request("DELETE", "rekey/init")  # waits until the step is over
    await opened.store.barrier.keyring.rotate()
    await opened.seal_manager.seal()
    assert (await opened.unseal(*done["keys"]))["sealed"] is False
    assert opened.read() == b"kept"


async def test_a_rekey_whose_commit_is_refused_changes_nothing(opened, monkeypatch):
    nonce = (await begin(opened, 1, 1))["nonce"]
    log = opened.store.barrier._log

    def refuse():
        raise LogBusy("too many writes wait")

    monkeypatch.setattr(log, "admit", refuse, raising=False)
    with pytest.raises(LogBusy):
        await give(opened, nonce, *opened.keys[:3])
    monkeypatch.undo()
    assert (await opened.request("GET", "rekey/init"))["progress"] == 0
    await opened.seal_manager.seal()
    assert (await opened.unseal(*opened.keys[:3]))["sealed"] is False
