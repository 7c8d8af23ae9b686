"""The client's transit in both modes, against an in-process node and against OpenBao."""

import asyncio
import copy
import json
import subprocess
import sys

import pytest
from support.fakes.scripted_http import fail, respond
from support.harness.audit import AuditRecorder
from support.harness.clients.transit_relay import CACHE_POLICY, SERVER_POLICY
from support.harness.clocks import InstantClock
from support.servers.server import clean_environment
from support.suites.transit_suite import COLUMN, TransitSuite, collect, encode

from strongroom_client import Client, NotFound, RequestRejected, approle, token
from strongroom_client.errors import ContentInvalid, ItemInvalid, ResponseInvalid, SettingsInvalid

both_modes = pytest.mark.parametrize("cache_seconds", [0, 300], ids=["server", "cache"])


class TestInProcess(TransitSuite):
    @pytest.fixture
    def root(self, client):
        return client


@pytest.mark.integration
@pytest.mark.slow
class TestOpenBao(TransitSuite):
    rewraps_with_associated_data = False

    @pytest.fixture
    async def root(self, openbao):
        """OpenBao reports a soft-deleted key with a 500, whose retries would take a minute."""
        async with Client(openbao.address, login=token(openbao.token), retries=0) as client:
            yield client


async def use_every_method(transit):
    text = await transit.encrypt("data", b"a", COLUMN)
    (text,) = await collect(transit.rewrap_many("data", [(text, COLUMN)]))
    assert await transit.decrypt("data", text, COLUMN) == b"a"
    (text,) = await collect(transit.encrypt_many("data", [(b"b", COLUMN)]))
    assert await collect(transit.decrypt_many("data", [(text, COLUMN)])) == [b"b"]
    assert await collect(transit.index_many("index", [b"a"])) == [await transit.index("index", b"a")]


@pytest.mark.parametrize(
    ("cache_seconds", "policy"), [(0, SERVER_POLICY), (300, CACHE_POLICY)], ids=["server", "cache"]
)
async def test_each_mode_needs_only_its_own_policy_and_never_uses_the_other(relay, cache_seconds, policy):
    async with Client(relay.address, login=token(await relay.create_token(policy))) as client:
        await use_every_method(client.transit(cache_seconds=cache_seconds))
        with pytest.raises(RequestRejected, match="status 403"):
            await client.transit(cache_seconds=300 - cache_seconds).encrypt("data", b"a", COLUMN)


async def test_default_mode_exports_nothing_and_sends_each_value(relay, client):
    await use_every_method(client.transit())
    assert relay.count("transit/") == 7
    assert relay.count("transit/export") == relay.count("transit/keys") == 0


async def test_default_mode_audits_each_value_of_a_batch(relay, client):
    recorder = relay.node.core.components.audit.writer = AuditRecorder()
    await relay.node.request("update", "sys/audit/test", type="file", options={"file_path": "discard"})
    texts = await collect(client.transit().encrypt_many("data", [(b"a", COLUMN), (b"b", COLUMN)]))
    await collect(client.transit().decrypt_many("data", [(text, COLUMN) for text in texts]))
    entries = json.dumps([entry for entry in recorder.entries if entry["request"]["path"] == "transit/decrypt/data"])
    for text in texts:
        assert (await client.write("sys/audit-hash/test", {"input": text}))["hash"] in entries


async def test_default_mode_survives_a_lost_response(relay):
    async with Client(relay.address, login=token("root"), clock=InstantClock()) as client:
        relay.lost_responses = 1
        text = await client.transit().encrypt("data", b"a", COLUMN)
        relay.lost_responses = 1
        assert await collect(client.transit().decrypt_many("data", [(text, COLUMN)])) == [b"a"]
    assert (relay.count("transit/encrypt"), relay.count("transit/decrypt")) == (2, 2)


@both_modes
@pytest.mark.parametrize("key", ["", "a/b", "../keys/data", "data/", ".", "data\n", "dätä", "a" * 257, "data?x=1"])
async def test_key_name_that_is_not_one_segment_is_rejected_without_a_request(relay, client, cache_seconds, key):
    transit = client.transit(cache_seconds=cache_seconds)
    for call in (transit.encrypt(key, b"a", COLUMN), collect(transit.index_many(key, [b"a"]))):
        with pytest.raises(ContentInvalid, match=r"^a key name") as error:
            await call
        assert error.type is ContentInvalid
    assert relay.count("transit/") == 0


@both_modes
@pytest.mark.parametrize(
    ("method", "arguments", "options"),
    [
        ("encrypt", ("MARKED", COLUMN), {}),
        ("encrypt", (5, COLUMN), {}),
        ("encrypt", (None, COLUMN), {}),
        ("encrypt", (b"MARKED", None), {}),
        ("decrypt", (b"vault:v1:MARKED", COLUMN), {}),
        ("decrypt", (None, COLUMN), {}),
        ("decrypt", ("vault:v0:MARKED", COLUMN), {}),
        ("decrypt", ("vault:v1:MARKED\udc80", COLUMN), {}),
        ("index", ("MARKED",), {}),
        *(("index", (b"MARKED",), {"version": version}) for version in (0, -1, None, True, "1")),
    ],
)
async def test_value_of_a_wrong_type_is_rejected_without_a_request(
    relay, client, cache_seconds, method, arguments, options
):
    with pytest.raises(ContentInvalid) as error:
        await getattr(client.transit(cache_seconds=cache_seconds), method)("data", *arguments, **options)
    assert "MARKED" not in str(error.value)
    assert relay.count("transit/") == 0


@pytest.mark.parametrize("seconds", [-1, 3601, float("nan"), True, None, "300"])
async def test_cache_time_out_of_range_is_rejected(client, seconds):
    with pytest.raises(SettingsInvalid, match="from 0 to 3600"):
        client.transit(cache_seconds=seconds)


@both_modes
@pytest.mark.parametrize("bad_item", [b"a", None, ("a", COLUMN), (b"a", COLUMN, b"")])
async def test_invalid_item_is_named_after_the_results_of_all_earlier_ones(client, cache_seconds, bad_item):
    items = [*[(b"a", COLUMN)] * 203, bad_item, (b"a", COLUMN)]
    results = client.transit(cache_seconds=cache_seconds).encrypt_many("data", items)
    assert len({await anext(results) for _ in range(203)}) == 203
    with pytest.raises(ItemInvalid, match=r"^item 203: ") as error:
        await anext(results)
    assert error.value.index == copy.copy(error.value).index == 203


@both_modes
@pytest.mark.parametrize("source_error", [ItemInvalid("item 7: corrupt", index=7), OSError("the cursor is closed")])
async def test_failing_source_raises_after_the_results_of_all_its_items(client, cache_seconds, source_error):
    def read_rows():
        yield from [(b"a", COLUMN)] * 250
        raise source_error

    results = client.transit(cache_seconds=cache_seconds).encrypt_many("data", read_rows())
    assert len({await anext(results) for _ in range(250)}) == 250
    with pytest.raises(type(source_error)) as error:
        await anext(results)
    if error.type is ItemInvalid:  # as from `decrypt_many`
        assert (error.value.index, error.value.__cause__) == (250, source_error)


@both_modes
async def test_async_source_may_reuse_its_buffer(client, cache_seconds):
    async def read_rows():
        buffer = bytearray(1)
        for buffer[0] in range(3):
            yield buffer, memoryview(buffer)

    transit = client.transit(cache_seconds=cache_seconds)
    texts = await collect(transit.encrypt_many("data", read_rows()))
    values = [bytes([number]) for number in range(3)]
    assert await collect(transit.decrypt_many("data", zip(texts, values, strict=True))) == values


@both_modes
async def test_endless_source_is_read_one_batch_ahead_and_other_tasks_run(client, cache_seconds):
    read_count = 0

    def read_rows():
        nonlocal read_count
        while True:
            read_count += 1
            yield b"a", COLUMN

    transit = client.transit(cache_seconds=cache_seconds)
    await transit.encrypt("data", b"a", COLUMN)
    other_task = asyncio.create_task(asyncio.sleep(0))
    results = transit.encrypt_many("data", read_rows())
    for _ in range(401):
        await anext(results)
    assert (read_count, other_task.done()) == (601, True)
    await results.aclose()


async def test_batches_are_limited_in_bytes_and_a_larger_value_is_sent_alone(relay, client):
    sizes = [600_000, 200_000, 200_000, 200_000, 1]
    await collect(client.transit().encrypt_many("data", ((bytes(size), b"") for size in sizes)))
    assert [len(request.json["batch_input"]) for request in relay.requests if request.body] == [1, 2, 2]


async def test_empty_source_sends_nothing(relay, client):
    assert await collect(client.transit().encrypt_many("data", [])) == []
    assert relay.count("transit/") == 0


async def test_failed_login_is_not_taken_for_a_corrupt_value(scripted):
    login = respond(body={"auth": {"client_token": "t", "lease_duration": 0}})
    scripted.script("auth/approle/login", login, fail(400, "invalid role or secret ID"))
    for path in ("transit/decrypt/data", "auth/token/lookup-self"):
        scripted.script(path, fail(403, "permission denied", "invalid token"))
    async with Client(scripted.address, login=approle("r", "s"), clock=InstantClock()) as client:
        for call in (
            client.transit().decrypt("data", "vault:v1:AAAA", COLUMN),
            collect(client.transit().decrypt_many("data", [("vault:v1:AAAA", COLUMN)])),
        ):
            with pytest.raises(RequestRejected, match="login failed"):
                await call


@pytest.mark.parametrize(
    ("response", "error_type"),
    [
        (respond(body={"data": {"batch_results": [{"plaintext": encode(b"a")}]}}), ResponseInvalid),
        (respond(body={"data": {}}), ResponseInvalid),
        (respond(body={"data": {"batch_results": [{"plaintext": ""}, {}]}}), ResponseInvalid),
        (respond(body={"data": {"batch_results": [{"error": "encryption key not found"}] * 2}}), NotFound),
        (fail(500, "cannot read the ciphertext's key"), RequestRejected),
        (fail(400, "too many strings"), RequestRejected),
    ],
)
async def test_batch_without_a_result_for_each_item_yields_nothing(scripted, response, error_type):
    def respond_to(request):
        return response if "batch_input" in json.loads(request.body) else respond(body={"data": {"plaintext": ""}})

    scripted.script("transit/decrypt/data", respond_to)
    async with Client(scripted.address, retries=0) as client:
        with pytest.raises(error_type):
            await anext(client.transit().decrypt_many("data", [("vault:v1:AAAA", COLUMN)] * 2))
    assert len(scripted.requests) == (2 if b" 400 " in response else 1)


MILLION_VALUES = """
import sys
from strongroom_client import BlockingClient

with BlockingClient() as vault:
    transit = vault.transit(sys.argv[1], cache_seconds=int(sys.argv[2]))
    texts = transit.encrypt_many("data", ((b"%032d" % number, b"column") for number in range(1_000_000)))
    for count, text in enumerate(texts, 1):
        if count % 100_000 == 0:
            assert transit.decrypt("data", text, b"column") == b"%032d" % (count - 1)
            print(next(line.split()[1] for line in open("/proc/self/status") if line.startswith("VmHWM")))
"""


@both_modes
@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("server", ["dev_server"], indirect=True)
async def test_million_values_pass_in_constant_memory(server, root, name, tmp_path, cache_seconds):
    await root.request("PUT", f"sys/mounts/{name}", {"type": "transit"})
    await root.request("PUT", f"{name}/keys/data", {"exportable": True})
    environment = clean_environment(tmp_path, {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token})
    command = [sys.executable, "-c", MILLION_VALUES, name, str(cache_seconds)]
    peaks_kib = [int(line) for line in subprocess.check_output(command, env=environment).split()]
    print(peaks_kib)
    assert len(peaks_kib) == 10
    assert peaks_kib[-1] - peaks_kib[0] < 2048  # one pointer for each value would take 7,000
