"""Which mounts can use an external key, and what happens when the HSM is slow, stopped or wrong."""

import asyncio

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support.harness.external_keys import get_external_keys
from support.harness.hold import start_hold
from support.harness.namespaces import create_namespaces
from support.harness.problems import read_summaries

from strongroom_node.external_keys import backend
from strongroom_node.runtime.gauges import collect_readings_without_scan
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable, Unavailable, UpstreamFailed
from strongroom_node.sdk.external_keys import ExternalKeyReplaced, SignatureScheme
from strongroom_node.system.external_keys import probe_configs

KEY = ec.generate_private_key(ec.SECP256R1())
CONFIG = "sys/external-keys/configs/hsm"
GRANTS = f"{CONFIG}/keys/ca/grants"


@pytest.fixture(autouse=True)
async def _registered(node, hsm):
    await hsm.register(node, "ca", KEY, ["app"])


async def sign(node, mount="app", reference="hsm:ca"):
    keys = get_external_keys(node, mount)
    signature = await keys.sign(reference, KEY.public_key(), b"data", SignatureScheme(hashes.SHA256()))
    KEY.public_key().verify(signature, b"data", ec.ECDSA(hashes.SHA256()))


async def wait_for_calls(hsm, count):
    async with asyncio.timeout(30):
        while hsm.calls < count:
            await asyncio.sleep(0.001)


@pytest.mark.parametrize("mount", ["apps", "other/app"])
async def test_mount_without_grant_is_rejected_before_any_call(node, hsm, mount):
    await node.request("update", f"sys/mounts/{mount}", type="transit")
    keys, calls = get_external_keys(node, mount), hsm.calls
    for call in (
        sign(node, mount),
        keys.fetch_public_key("hsm:ca"),
        keys.encrypt("hsm:ca", b""),
        keys.decrypt("hsm:ca", b""),
    ):
        with pytest.raises(BadRequest, match=f'mount "{mount}/" is missing grant for key "hsm:ca"'):
            await call
    assert hsm.calls == calls
    await sign(node)


@pytest.mark.parametrize("reference", ["hsm", "hsm:", "hsm:ca:x", "hsm:../hsm/ca", "hsm/ca:x"])
async def test_invalid_reference_is_rejected(node, reference):
    with pytest.raises(BadRequest, match="invalid key reference"):
        await sign(node, reference=reference)


async def test_grant_for_a_mount_of_another_namespace_is_rejected(node):
    await create_namespaces(node, "team")
    await node.request("update", "team/sys/mounts/app", type="transit")
    assert "no mount" in str(await node.expect_error("update", f"{GRANTS}/team/app"))


async def test_moved_mount_needs_a_new_grant(node):
    keys_before_move = get_external_keys(node, "app")
    await node.request("update", "sys/remount", "root", {"from": "app", "to": "moved"})
    with pytest.raises(BadRequest, match="missing grant"):
        await sign(node, "moved")
    with pytest.raises(BadRequest, match="missing grant"):
        keys_before_move.require_grant("hsm:ca")
    await node.request("update", f"{GRANTS}/moved")
    await sign(node, "moved")


async def test_new_mount_at_a_granted_path_needs_a_new_grant(node):
    await node.request("delete", "sys/mounts/app")
    await node.request("update", "sys/mounts/app", type="transit")
    with pytest.raises(BadRequest, match="the grant is for an earlier mount"):
        await sign(node)
    assert (await node.request("list", GRANTS)).warnings[0].endswith("disabled: app/")
    await node.request("update", f"{GRANTS}/app")
    await sign(node)


async def test_signature_is_withheld_if_the_grant_is_removed_during_the_call(node, hsm):
    hsm.gate, hsm.calls = asyncio.Event(), 0
    signing = asyncio.create_task(sign(node))
    await wait_for_calls(hsm, 1)
    await node.request("delete", f"{GRANTS}/app")
    hsm.gate.set()
    with pytest.raises(BadRequest, match="missing grant"):
        await signing


@pytest.mark.parametrize("operation", ["encrypt", "decrypt"])
async def test_cipher_result_is_withheld_if_the_grant_is_removed_during_the_call(node, hsm, operation):
    reference = await hsm.register(node, "aes", AESGCM(bytes(32)), ["app"])
    keys = get_external_keys(node, "app")
    ciphertext = await keys.encrypt(reference, b"data")
    hsm.gate, hsm.calls = asyncio.Event(), 0
    call = asyncio.create_task(getattr(keys, operation)(reference, ciphertext))
    await wait_for_calls(hsm, 1)
    await node.request("delete", f"{CONFIG}/keys/aes/grants/app")
    hsm.gate.set()
    with pytest.raises(BadRequest, match="missing grant"):
        await call


@pytest.mark.parametrize("other_key", [ec.generate_private_key(ec.SECP256R1()), ed25519.Ed25519PrivateKey.generate()])
@pytest.mark.parametrize("location", ["in the HSM", "in the mapping"])
async def test_key_replaced_under_the_same_name_is_rejected(node, hsm, other_key, location):
    hsm.keys["ca" if location == "in the HSM" else "other"] = other_key
    if location == "in the mapping":
        await node.request("update", f"{CONFIG}/keys/ca", name="other")
    with pytest.raises(ExternalKeyReplaced, match=r'"external-keys/hsm".*replaced'):
        await sign(node)


async def test_corrupt_signature_from_the_hsm_is_not_returned(node, hsm):
    hsm.corrupts_signatures = True
    with pytest.raises(UpstreamFailed, match="the returned signature is invalid"):
        await sign(node)


async def test_unreachable_hsm_is_reported_by_name_fails_fast_and_recovers(node, hsm):
    hsm.is_down, hsm.calls = True, 0
    for _ in range(2):
        with pytest.raises(SystemUnreachable, match=r'"external-keys/hsm" is unreachable \(connection refused'):
            await sign(node)
    assert hsm.calls == 1
    hsm.is_down = False
    node.time += 1
    await sign(node)


async def test_probe_reports_an_outage_and_the_recovery_without_client_requests(node, hsm):
    engine = node.core.components.router.get_route(node.core.components.mounts.get("sys/")).engine
    for is_down, state in ((True, "away"), (False, "ok")):
        hsm.is_down = is_down
        node.time += 60
        await probe_configs(engine)
        [connection] = (await node.request("read", "sys/connections")).data["connections"]
        assert (connection["connection"], connection["state"]) == ("external-keys/hsm", state)
        [reading] = [
            reading for reading in collect_readings_without_scan(node.core) if reading.name == "connections.up"
        ]
        assert reading.value == (not is_down)
        assert len(await read_summaries(node.core, "connection_down")) == is_down


async def test_hung_call_times_out(node, hsm, monkeypatch):
    monkeypatch.setattr(backend, "CALL_TIMEOUT_SECONDS", 0.01)
    hsm.gate = asyncio.Event()
    with pytest.raises(SystemUnreachable, match=r'"external-keys/hsm" is unreachable \(timed out'):
        await sign(node)


async def test_slow_hsm_gets_a_bounded_number_of_calls_and_blocks_no_other_request(node, hsm, monkeypatch):
    await hsm.register(node, "ca", KEY, ["app"], config="second")
    gate = hsm.gate = asyncio.Event()
    hsm.calls = 0
    signings = [asyncio.create_task(sign(node)) for _ in range(40)]
    await wait_for_calls(hsm, 32)
    hsm.gate = None
    await node.request("update", "app/keys/local")
    await sign(node, reference="second:ca")
    assert hsm.calls == 33
    monkeypatch.setattr(backend, "QUEUE_TIMEOUT_SECONDS", 0.01)
    with pytest.raises(Unavailable, match=r'"external-keys/hsm".*timed out in the queue'):
        await sign(node)
    gate.set()
    await asyncio.gather(*signings)


async def test_external_key_stays_usable_after_it_rejects_a_request(node):
    with pytest.raises(BadRequest, match=r'"external-keys/hsm": the key does not encrypt'):
        await get_external_keys(node, "app").encrypt("hsm:ca", b"x")
    await sign(node)


async def test_external_keys_can_be_configured_and_used_during_the_takeover_hold(node, hsm):
    await start_hold(node)
    await hsm.register(node, "ca", KEY, ["app"])
    await sign(node)
