"""`operator drill recovery` against an in-process node, which archives its log whenever its status is read."""

import asyncio
import json
import shlex
import shutil
from contextlib import asynccontextmanager

import pytest
from msgspec import msgpack
from msgspec.structs import replace
from support.fakes.vault import FakeResponse, FakeVault, running_fake
from support.harness.clusters.log_archive import AUTO, SCHEDULE, running_archiving_node
from support.samples.snapshot import create_static_seal
from support.takeover.recovery import format_seal, list_objects, open_shared_store, replace_recovery_keys, run_cli

from strongroom_node.backup.log_archive.drill import MARKERS_MAX, RecoveryDrillStore
from strongroom_node.backup.snapshots.layout import DRILL_RESULT_KEY
from strongroom_node.backup.snapshots.verdict import FailureReason, VerificationFailed
from strongroom_node.cli.commands.recovery_drill import POLICY
from strongroom_node.core.ceremonies.seal_status import build_backend_status
from strongroom_node.sdk.errors import RequestError
from strongroom_node.seals.seal_set import NamedSeal, SealSet
from strongroom_node.telemetry.consensus import collect_drill_metrics

pytestmark = pytest.mark.integration

KEYS = {"main": "11" * 32, "spare": "22" * 32}
RESULT = "sys/drill/recovery"


class NodeAPI(FakeVault):
    """Passes requests to the node, and runs the command with a token that has only the printed policy."""

    def __init__(self, rig, node, token):
        super().__init__()
        self.rig, self.node, self.token = rig, node, token
        self.loop = asyncio.get_running_loop()
        self.is_archiving = True

    def respond(self, request):
        return asyncio.run_coroutine_threadsafe(self._respond(request), self.loop).result()

    async def _respond(self, request):
        path, _, query = request.path.partition("?")
        seal_manager = self.node.core.seal_manager
        local = {
            "sys/seal-status": seal_manager.get_seal_status(),
            "sys/seal-backend-status": build_backend_status(seal_manager.list_seal_states(), 0),
        }
        if path in local:
            return FakeResponse(200, json.dumps(local[path]).encode())
        if "/status/" in path and self.is_archiving:
            await self.node.archive()
        operation = "list" if query else "read" if request.method == "GET" else "update"
        try:
            response = await self.node.request(operation, path, token=self.token, body=request.json or {})
        except RequestError as error:
            return FakeResponse(400, json.dumps({"errors": list(error.messages)}).encode())
        if response is None or response.data is None:
            return FakeResponse(204, headers={} if response is None else response.headers)
        return FakeResponse(200, json.dumps({"data": response.data}).encode())

    async def run_drill(self, *flags, keys=KEYS, source=None, share=""):
        config = self.rig.folder / "seals.hcl"
        stanza = 'seal "static" {{ name = "{}" current_key_id = "k1" current_key = "{}" }}\n'
        config.write_text("enable_multiseal = true\n" + "".join(stanza.format(*item) for item in keys.items()))
        words = ["operator", "drill", "recovery", f"-from={self.rig.backup if source is None else source}", *flags]
        environment = {"VAULT_ADDR": self.address, "VAULT_TOKEN": "x", "TMPDIR": str(self.rig.tmp)}
        words += [f"-config={config}"] if keys else []
        result = await asyncio.to_thread(run_cli, words, environment, share.encode())
        assert not list(self.rig.tmp.iterdir())
        return result

    async def read_latest(self):
        return (await self.node.request("read", RESULT)).data["latest"]


@asynccontextmanager
async def running_api(rig, *, is_shamir=False):
    seal = None if is_shamir else SealSet([NamedSeal(name, create_static_seal(key)) for name, key in KEYS.items()])
    with open_shared_store(rig.backup) as store:
        async with running_archiving_node(rig.folder / "old", store, seal=seal) as node:
            await node.request("update", "sys/policies/acl/drill", policy=POLICY)
            token = (await node.request("update", "auth/token/create", policies=["drill"])).auth.client_token
            with running_fake(vault=NodeAPI(rig, node, token)) as api:
                yield api


@pytest.fixture
async def api(rig):
    async with running_api(rig) as api:
        yield api


async def test_plan_names_the_keys_that_are_not_tried_and_writes_nothing(api):
    code, out, _ = await api.run_drill(keys={"main": KEYS["main"]})
    assert (code, 'keys    seal "main"; not tried: seal "spare"' in out) == (2, True), out
    assert {request.method for request in api.requests} == {"GET"}
    assert await api.read_latest() is None


async def test_each_seal_and_the_recovery_keys_recover_the_marker(api):
    node = api.node
    assert "-recovery-unseal" in (await api.run_drill("-recovery-keys", "-yes"))[2]
    path = "sys/rekey-recovery-key"
    started = await node.request("update", f"{path}/init", secret_shares=1, secret_threshold=1, recovery_unseal=True)
    done = await node.request("update", f"{path}/update", key=node.share, nonce=started.data["nonce"])
    code, out, err = await api.run_drill("-recovery-keys", "-yes", share=done.data["keys_base64"][0])
    assert (code, "Passed: the loss window is" in out, "WARNING" in err) == (0, True, False), out + err
    latest = await api.read_latest()
    assert (latest["passed"], latest["recovered_with"]) == (True, ('seal "main"', 'seal "spare"', "recovery keys"))


async def test_shamir_cluster_is_recovered_with_its_unseal_keys(rig):
    async with running_api(rig, is_shamir=True) as api:
        code, out, _ = await api.run_drill("-yes", "-format=json", keys={}, share=api.node.share)
    assert (code, json.loads(out)["recovered_with"]) == (0, ["unseal keys"])


async def test_one_seal_with_a_wrong_key_fails_the_drill(api):
    code, out, _ = await api.run_drill("-yes", keys=KEYS | {"spare": "33" * 32})
    assert (code, 'Failed: seal "spare": cannot decrypt' in out) == (1, True), out
    latest = await api.read_latest()
    assert (latest["passed"], latest["recovered_with"]) == (False, ('seal "main"',))


async def test_outdated_copy_of_the_bucket_fails_the_drill(api, tmp_path):
    await api.node.request("update", f"{RESULT}/marker")
    await api.node.archive()
    copy = shutil.copytree(api.rig.backup, tmp_path / "copy")
    code, out, _ = await api.run_drill("-yes", keys={"main": KEYS["main"]}, source=copy)
    assert (code, "lacks the marker" in out) == (1, True), out


async def test_state_that_does_not_boot_fails_the_drill(api, monkeypatch):
    def fail(*_arguments):
        raise VerificationFailed(FailureReason.BOOT_FAILED, "a policy cannot be read")

    monkeypatch.setattr("strongroom_node.recovery.verification.boot._boot", fail)
    code, out, _ = await api.run_drill("-yes", keys={"main": KEYS["main"]})
    assert (code, "fails verification: a policy cannot be read" in out) == (1, True), out


async def test_marker_that_is_not_archived_in_time_fails_the_drill(api):
    api.is_archiving = False
    code, out, _ = await api.run_drill("-yes", "-max-loss=50ms", "-format=json")
    assert (code, json.loads(out)["attempts"]) == (1, [])
    assert (await api.read_latest())["problems"] == ("the marker was not archived within -max-loss (0.05 s)",)


async def test_incomplete_command_is_rejected_with_what_it_lacks(api):
    for flags, options, message in (
        ([], {"source": ""}, f"-schedule=daily -from=file://{api.rig.backup}"),
        ([], {"keys": {}}, "Specify -config"),
        (["-schedule=other"], {}, 'no log was archived by the schedule "other"'),
        (["-max-loss=0"], {}, "must be positive"),
        (["-max-gap=1s"], {}, '-max-gap does not apply to "recovery"'),
    ):
        code, _, err = await api.run_drill("-yes", *flags, **options)
        assert (code, message in err) == (1, True), err
    assert {request.method for request in api.requests} == {"GET"}


async def test_result_needs_a_retained_marker_and_valid_figures(api):
    node = api.node
    oldest, *others = [(await node.request("update", f"{RESULT}/marker")).data["id"] for _ in range(MARKERS_MAX + 1)]
    assert all(map(RecoveryDrillStore(node.store.barrier).has_marker, others))
    valid = {"id": others[0], "recovered_with": ["unseal keys"]}
    for changes, message in (
        ({"id": oldest}, "not the marker"),
        ({"recovered_with": []}, "specify"),
        ({"recovery_seconds": -1}, "not negative"),
    ):
        assert message in str(await node.expect_error("update", RESULT, **valid | changes))
    assert await api.read_latest() is None


async def test_replaced_recovery_keys_fail_the_drill(api):
    old_share = await replace_recovery_keys(api.node)
    await api.node.archive()
    await replace_recovery_keys(api.node)
    code, out, _ = await api.run_drill("-recovery-keys", "-yes", keys={}, share=old_share)
    assert (code, "does not open the current key set" in out) == (1, True), out


@pytest.mark.parametrize(
    ("suffix", "position", "is_deleted", "message"),
    [
        (".seg", 1, True, "is missing"),
        (".seg", 1, False, "failed authentication"),
        (".snap", 0, True, "no snapshot is that old"),
        (".snap", 0, False, "cannot be used"),
    ],
)
async def test_defect_before_the_latest_snapshot_fails_the_drill(api, suffix, position, is_deleted, message):
    for name in "abc":
        await api.node.put(name)
        await api.node.archive()
    api.node.clock.advance(3600)
    await api.node.take_snapshot()
    path = list_objects(api.rig.backup, suffix)[position]
    path.write_bytes(path.read_bytes()[:-1])
    if is_deleted:
        path.unlink()
    code, out, _ = await api.run_drill("-yes", keys={"main": KEYS["main"]})
    assert (code, "recovered the marker" in out, message in out) == (1, True, True), out


async def test_retained_snapshot_that_the_status_misses_fails_the_drill(api):
    api.node.clock.advance(3600)
    await api.node.take_snapshot()
    list_objects(api.rig.backup, ".snap")[0].unlink()
    await api.node.service.prune("daily")  # which shortens the promised period
    await api.node.cluster.snapshot_services.backup_monitor.check("daily")
    code, out, _ = await api.run_drill("-yes", keys={"main": KEYS["main"]})
    assert (code, "Failed: the retained snapshot" in out) == (1, True), out


async def record_result(node, schedule, *problems):
    marker_id = (await node.request("update", f"{RESULT}/marker")).data["id"]
    await node.request("update", RESULT, id=marker_id, schedule=schedule, recovered_with=["a"], problems=list(problems))


async def read_passed(node):
    schedules = (await node.request("read", RESULT)).data["schedules"]
    return {name: result and result["passed"] for name, result in schedules.items()}


async def test_passed_drill_does_not_hide_the_failed_drill_of_another_schedule(api):
    node = api.node
    await node.request("update", f"{AUTO}/config/offsite", **SCHEDULE)
    assert await read_passed(node) == {"daily": None, "offsite": None}
    snapshot = await node.save()
    await record_result(node, "offsite", "a gap")
    code, _, err = await api.run_drill("-yes", keys={"main": KEYS["main"]})
    assert (code, "WARNING! the last drill of these other schedules failed: offsite." in err) == (0, True), err
    await node.restore(snapshot)
    assert ((await api.read_latest())["passed"], await read_passed(node)) == (True, {"daily": True, "offsite": False})
    readings = collect_drill_metrics(node.cluster.snapshot_services.auto_snapshots, node.store.barrier)
    assert {reading.labels: reading.value for reading in readings if reading.name.endswith("failed")} == {
        (): 0,
        (("snapshot_config_name", "daily"),): 0,
        (("snapshot_config_name", "offsite"),): 1,
    }
    await node.request("delete", f"{AUTO}/config/offsite")
    await record_result(node, "daily")
    await node.request("update", f"{AUTO}/config/offsite", **SCHEDULE)
    assert await read_passed(node) == {"daily": True, "offsite": None}


async def test_result_that_version_0_6_stored_counts_for_its_schedule(api):
    node = api.node
    await node.request("update", f"{AUTO}/config/offsite", **SCHEDULE)
    await record_result(node, "offsite")
    failed = replace(RecoveryDrillStore(node.store.barrier).get_result(), problems=("a gap",))
    with node.store.barrier.root_view.transaction() as tx:
        tx.put(DRILL_RESULT_KEY, msgpack.encode(failed))
    await tx.commit()
    assert await read_passed(node) == {"daily": None, "offsite": False}
    for schedule in ("", "unknown", "daily"):
        await record_result(node, schedule)
    assert await read_passed(node) == {"daily": True, "offsite": False}


async def test_printed_command_recovers_the_cluster_from_a_shared_prefix(api):
    async with api.rig.run_source("other"):
        pass
    await api.node.restore(await api.node.save())  # a second period is no defect
    await api.node.take_snapshot()
    code, out, _ = await api.run_drill("-yes", "-format=json", keys={"main": KEYS["main"]})
    report = json.loads(out)
    assert (code, len(report["periods"])) == (0, 2), out
    seal = format_seal(KEYS["main"]).replace("{", '{\nname = "main"')
    recovered = await api.rig.recover(*shlex.split(report["recovery_command"])[4:], seal=seal)
    assert recovered["source"]["cluster_id"] == api.node.core.components.settings.cluster_id()


async def test_metrics_have_the_last_result_while_a_drill_is_possible(api):
    node = api.node

    def read_metrics():
        return [
            reading.value
            for reading in collect_drill_metrics(node.cluster.snapshot_services.auto_snapshots, node.store.barrier)
        ]

    assert read_metrics() == [0, 0] * 2
    marker_id = (await node.request("update", f"{RESULT}/marker")).data["id"]
    for problems in ([], ["a gap"]):
        snapshot = await node.save()
        await node.request("update", RESULT, id=marker_id, recovered_with=["unseal keys"], problems=problems)
        assert read_metrics() == [len(problems), int(node.clock())] * 2
    await node.restore(snapshot)
    assert read_metrics()[0] == 1
    await node.configure(archive_log=False)
    assert read_metrics() == []
