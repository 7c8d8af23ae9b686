"""`operator drill` against a fake server that can lose writes."""

import json
import runpy
import sys

import pytest
from support.fakes.vault import FakeRequest, FakeResponse, FakeVault, running_fake

from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands import drill, recovery_drill
from strongroom_node.cli.drill import load
from strongroom_node.cli.drill.addresses import find_reachable_standbys, is_active_node
from strongroom_node.cli.drill.load import OperationStats, RequestSample, summarize_samples
from strongroom_node.cli.drill.report import build_report

MOUNT = "strongroom-drill/"
STARTED = {
    "id": "kv_1", "kind": "step-down", "seconds": 0, "warmup_seconds": 0, "node": "n0", "successor": "",
    "state": "running", "abort_reason": "", "mount": MOUNT, "start_time": "T0", "expire_time": "T1",
}  # fmt: skip


class FakeCluster(FakeVault):
    """Stores the drill's writes except `lost_key`, and ends the drill with `outcome` after three of them."""

    def __init__(self):
        super().__init__()
        self.values = {}
        self.lost_key = self.reason = ""
        self.write_status = 204
        self.api_addresses = {"n0": "http://127.0.0.1:1"}
        self.outcome = {"state": "completed", "successor": "n1"}
        self.add_response("POST", "sys/drill", {"data": STARTED})
        self.add_response("DELETE", "sys/drill", status=204)
        self.add_response("GET", "sys/seal-status", {"sealed": False, "cluster_id": "c1"})

    def respond(self, request: FakeRequest) -> FakeResponse:
        if (request.method, request.path) == ("GET", "sys/drill"):
            latest = STARTED | self.outcome if len(self.values) > 2 else None
            status = {"ready": not self.reason, "reason": self.reason, "active_node": "n0", "mount": MOUNT}
            return build_response({"data": status | {"api_addresses": self.api_addresses, "latest": latest}})
        if not request.path.startswith(MOUNT):
            return super().respond(request)
        if request.method == "GET":
            return (
                build_response({"data": self.values[request.path]})
                if request.path in self.values
                else build_response({"errors": []}, 404)
            )
        if self.write_status == 204 and request.path != MOUNT + self.lost_key:
            self.values[request.path] = request.json
        return FakeResponse(self.write_status)


def build_response(body, status=200):
    return FakeResponse(status, json.dumps(body).encode())


@pytest.fixture
def vault(monkeypatch):
    monkeypatch.setattr(drill, "LOAD_AFTER_FAULT_SECONDS", 0.01)
    monkeypatch.setattr(drill, "POLL_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr(load, "REQUEST_INTERVAL_SECONDS", 0.02)
    with running_fake(vault=FakeCluster()) as fake:
        yield fake


def run_drill(strongroom, *words):
    return strongroom("operator", "drill", "step-down", "-yes", "-max-gap=5m", *words)


def test_drill_prints_only_the_plan_without_the_yes_flag(strongroom, vault):
    outcome = strongroom("operator", "drill", "silence", "-seconds=4")
    assert outcome.code == 2
    assert "the active node, n0 at http://127.0.0.1:1, stops responding for 4 s" in outcome.out
    assert "add -yes" in outcome.out
    assert json.loads(strongroom("operator", "drill", "silence", "-format=json").out)["addresses"] == [vault.address]
    assert "POST sys/drill" not in vault.paths()


def test_a_passing_drill_reports_the_failover_and_removes_the_mount(strongroom, vault):
    outcome = run_drill(strongroom)
    assert (outcome.code, outcome.err) == (0, "")
    assert "leader  n1 took over from n0" in outcome.out
    assert f"Passed: all {len(vault.values)} acknowledged writes were read back" in outcome.out
    assert vault.paths()[-1] == "DELETE sys/drill"


def test_drill_without_a_failover_fails(strongroom, vault):
    vault.outcome["successor"] = "n0"
    outcome = run_drill(strongroom)
    assert (outcome.code, "Passed" in outcome.out) == (1, False)
    assert "Failed: n0 is still active" in outcome.out


def test_a_lost_write_fails_the_drill(strongroom, vault):
    vault.lost_key = "key-1"
    outcome = run_drill(strongroom, "-format=json")
    report = json.loads(outcome.out)
    assert (outcome.code, report["passed"], report["lost_writes"]) == (1, False, 1)
    assert "1 acknowledged writes are missing, such as key-1" in report["problems"]


def test_downtime_above_the_limit_fails_the_drill(strongroom):
    outcome = run_drill(strongroom, "-max-gap=1us")
    assert outcome.code == 1
    assert "Failed: writes stopped for" in outcome.out


def test_an_aborted_drill_fails_with_the_servers_reason(strongroom, vault):
    vault.outcome = {"state": "aborted", "abort_reason": "another node failed: n2"}
    outcome = run_drill(strongroom)
    assert outcome.code == 1
    assert "aborted: another node failed: n2" in outcome.out


def test_rejected_drill_and_invalid_connection_flags_exit_with_1(strongroom, vault):
    vault.reason = "a snapshot is being restored"
    outcome = run_drill(strongroom)
    assert (outcome.code, outcome.err) == (1, "Drill rejected: a snapshot is being restored.\n")
    assert run_drill(strongroom, "-address=nonsense").code == 1
    assert run_drill(strongroom, "-address=https://127.0.0.1:1", "-ca-cert=/nonexistent").code == 1


def test_a_token_that_cannot_use_the_mount_starts_no_drill(strongroom, vault):
    vault.add_response("POST", "sys/capabilities-self", {"data": {"capabilities": ["read"]}})
    outcome = run_drill(strongroom)
    assert outcome.code == 1
    assert strongroom("operator", "drill", "silence", "-output-policy").out in outcome.err
    assert "POST sys/drill" not in vault.paths()


def test_a_denied_first_write_cancels_the_drill(strongroom, vault):
    vault.write_status = 403
    assert "Drill cancelled" in run_drill(strongroom).err
    assert vault.paths()[-1] == "DELETE sys/drill"


@pytest.mark.parametrize(
    "words", [["kill"], ["silence", "-seconds=31"], ["step-down", "-seconds=3"], ["silence", "-max-gap=0"]]
)
def test_invalid_drill_arguments_send_no_request(strongroom, vault, words):
    assert strongroom("operator", "drill", *words, "-yes").code == 1
    assert vault.requests == []


def test_unresponsive_leader_drill_sends_its_requests_through_a_standby(strongroom, vault):
    with running_fake(vault=FakeCluster()) as standby:
        vault.api_addresses = {"n0": vault.address, "n1": standby.address}
        assert f"through {standby.address}\n" in strongroom("operator", "drill", "silence").out
        assert f"through {vault.address}\n" in strongroom("operator", "drill", "step-down").out
        assert not any("X-Vault-Token" in request.headers for request in standby.requests)
        standby.responses["GET", "sys/seal-status"] = [build_response({"sealed": False, "cluster_id": "other"})]
        assert "with -via" in strongroom("operator", "drill", "silence").err
        assert f"through {standby.address}\n" in strongroom("operator", "drill", "silence", "-via", standby.address).out


@pytest.mark.parametrize(("failure_count", "is_reachable"), [(1, True), (2, False)])
def test_standby_gets_no_load_only_after_two_failed_probes(strongroom, vault, monkeypatch, failure_count, is_reachable):
    monkeypatch.setattr("strongroom_client.sync_client.compute_retry_delay", lambda *_: 0)
    with running_fake(vault=FakeCluster()) as standby:
        vault.api_addresses = {"n0": vault.address, "n1": standby.address}
        standby.responses["GET", "sys/seal-status"][:0] = [FakeResponse(500)] * failure_count
        assert (f"through {standby.address}\n" in strongroom("operator", "drill", "silence").out) == is_reachable


def test_api_address_that_nodes_share_is_treated_as_a_load_balancer(vault):
    client = SyncClient(Settings(address=vault.address))
    assert is_active_node(client, "n0", {"n0": vault.address, "n1": "http://127.0.0.1:1"})
    assert not is_active_node(client, "n0", {"n0": vault.address, "n1": vault.address})
    assert not is_active_node(client, "n1", {"n0": vault.address, "n1": "http://127.0.0.1:1"})


def test_a_tls_client_is_never_sent_to_a_plaintext_address(vault, monkeypatch):
    monkeypatch.setattr("strongroom_node.cli.drill.addresses._read_cluster_id", lambda *_: "c1")
    addresses = {"n0": "https://127.0.0.1:1", "n1": vault.address, "n2": "https://127.0.0.1:2"}
    assert find_reachable_standbys(SyncClient(Settings(address=addresses["n0"])), "n0", addresses) == [addresses["n2"]]


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        (
            [RequestSample(1), RequestSample(3, "503"), RequestSample(9), RequestSample(7)],
            OperationStats(4, {"503": 1}, 6, 3, 0),
        ),
        ([RequestSample(1), RequestSample(2), RequestSample(15)], OperationStats(3, {}, 8, 3, 0)),
        ([], OperationStats(0, {}, 10, 0, 0)),
    ],
)
def test_longest_downtime_includes_an_outage_without_recovery(samples, expected):
    assert summarize_samples(samples, 0, 10) == expected


@pytest.mark.parametrize("operation", ["reads", "writes"])
@pytest.mark.parametrize(
    ("failures", "problem"),
    [
        ([(0.5, 0), (7, 0), (9, 0)], "3 of 6 {} outside the longest gap failed"),
        ([(0.5, 0), (7, 0)], ""),
        ([(0.5, 0), (7, 0), (9, 5), *[(3, 0)] * 10], ""),
    ],
    ids=["half", "less than half", "in flight during the gap"],
)
def test_drill_fails_if_half_of_the_requests_outside_the_gap_fail(operation, failures, problem):
    generator = load.LoadGenerator([], MOUNT)
    generator.end_time = 10
    generator.acknowledged.append(("key-0", "value"))
    for samples in (generator.reads, generator.writes):
        samples.extend(map(RequestSample, (1, 5, 8)))
    getattr(generator, operation).extend(RequestSample(end, "503", duration) for end, duration in failures)
    report = build_report(STARTED | {"state": "completed"}, generator, load.WriteVerification([], []), 5)
    assert (report["passed"], "".join(report["problems"])) == (not problem, problem.format(operation))


def test_reason_that_no_poll_has_seen_before_the_deadline_is_printed(strongroom, vault, monkeypatch):
    vault.values = dict.fromkeys("abc")
    vault.outcome = {"state": "aborted", "abort_reason": "another node failed: n2"}
    monkeypatch.setattr(drill, "_wait_for_outcome", lambda _clients, started, *_: started)
    outcome = run_drill(strongroom)
    assert (outcome.code, "aborted: another node failed: n2" in outcome.out) == (1, True)


def test_recovery_drill_without_the_server_fails_before_its_first_request(monkeypatch):
    monkeypatch.setitem(sys.modules, "strongroom_node.recovery.drill", None)
    module = runpy.run_path(recovery_drill.__file__)  # a new copy, whose lazy imports have not run
    with pytest.raises(ModuleNotFoundError):
        module["RecoveryDrill"](None, None)
