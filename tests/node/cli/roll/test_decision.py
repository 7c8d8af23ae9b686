"""The decisions of a rolling restart, on a fake clock."""

import pytest
from support.samples.ha_status import describe_node

from strongroom_node.cli.roll.decision import STEP_DOWNS_MAX, Action, Roll, Step
from strongroom_node.cli.roll.members import RollFailed, parse_members

TIMEOUT_SECONDS = 300


class Simulation:
    """Nodes that send an echo every two seconds unless they are `silent`, and a roll that polls every second."""

    def __init__(self, **fields):
        self.nodes = {name: dict(fields) for name in "abc"}
        self.active = "a"
        self.silent = set()
        self.ignored_blockers = ()
        self.echo_times = dict.fromkeys(self.nodes, 0)
        self.now = 0
        self.clock_offset = 1e9
        self.roll = Roll(self.nodes, TIMEOUT_SECONDS, self.now)

    def describe(self, name):
        if name == self.active:
            return describe_node(name, None, active_node=True, **self.nodes[name])
        if name not in self.silent:
            self.echo_times[name] = self.now // 2 * 2
        expired = {"disk_status": None, "instance_id": None} if self.now - self.echo_times[name] > 10 else {}
        jitter = self.now / 10_000
        return describe_node(name, self.echo_times[name] + self.clock_offset + jitter, **self.nodes[name] | expired)

    def run(self, seconds=20):
        """Return the first step that does not wait, or else the last one."""
        for _ in range(seconds):
            self.now += 1
            members = parse_members({"nodes": list(map(self.describe, self.nodes))}, self.ignored_blockers)
            step = self.roll.decide(members, self.now)
            if step.action is not Action.WAIT:
                break
        return step

    def run_program(self, name, exit_code=0):
        assert self.run() == Step(Action.RESTART, name)
        self.roll.record_exit(self.roll.restart, exit_code, self.now)

    def restart(self, name):
        self.run_program(name)
        self.nodes[name]["instance_id"] = "second"
        assert self.run() == Step(Action.REPORT_RESTARTED, name)


@pytest.fixture
def cluster():
    return Simulation()


def test_standbys_restart_first_and_the_active_node_after_a_step_down(cluster):
    cluster.restart("b")
    cluster.restart("c")
    assert cluster.run() == Step(Action.STEP_DOWN, "a")
    cluster.active = "b"
    cluster.restart("a")
    assert (cluster.roll.pending, cluster.roll.completed) == (set(), ["b", "c", "a"])


def test_order_follows_the_leadership_after_a_current_status_from_the_new_active_node(cluster):
    cluster.restart("b")
    cluster.active = "c"
    assert cluster.run(1).reason == "a current status of a, b"
    cluster.restart("a")
    assert cluster.run() == Step(Action.STEP_DOWN, "c")


def test_roll_fails_if_the_leadership_always_returns(cluster):
    cluster.roll.pending = {"a"}
    assert {cluster.run().action for _ in range(STEP_DOWNS_MAX)} == {Action.STEP_DOWN}
    with pytest.raises(RollFailed, match="a is still active"):
        cluster.run()


@pytest.mark.parametrize("name", ["a", "b"])
def test_node_that_is_not_safe_to_stop_is_left_alone_until_the_timeout(cluster, name):
    cluster.roll.pending = {name}
    cluster.nodes[name]["safe_to_stop"] = False
    cluster.nodes["c"]["conditions"] = ["disk_full"]
    assert cluster.run(TIMEOUT_SECONDS).action is Action.WAIT
    with pytest.raises(RollFailed, match=rf"waiting for {name} to be safe to stop \(c: standby, disk_full\)"):
        cluster.run(1)


@pytest.mark.parametrize("clock_step", [0, 3600, -3600])
def test_stale_status_is_not_trusted_and_the_stopped_node_goes_first(cluster, clock_step):
    cluster.silent = {"c"}
    cluster.run(2)
    cluster.clock_offset += clock_step
    assert cluster.run(8).reason == "a current status of c"
    assert cluster.run() == Step(Action.RESTART, "c")


def test_confirmed_status_expires(cluster):
    cluster.nodes["b"]["safe_to_stop"] = False
    cluster.run()
    cluster.silent = {"c"}
    assert cluster.run(5).reason == "a current status of c"


def test_standby_is_not_taken_for_down_right_after_an_election(cluster):
    cluster.restart("b")
    cluster.active = "c"
    cluster.nodes["a"]["last_echo"] = cluster.nodes["b"]["last_echo"] = None
    assert cluster.run(4).reason == "a current status of a, b"
    assert cluster.run().reason == "b to report to the new active node"


@pytest.mark.parametrize("instance_id", ["first", None])
def test_node_that_only_was_unreachable_has_not_restarted(instance_id):
    cluster = Simulation(instance_id=instance_id)
    cluster.run_program("b")
    cluster.silent = {"b"}
    assert cluster.run().reason == "b to start, unseal and rejoin"
    cluster.silent = set()
    assert cluster.run(100).reason.startswith("b to restart")


def test_instance_id_of_a_node_that_had_none_proves_nothing():
    cluster = Simulation(instance_id=None)
    cluster.run_program("b")
    cluster.nodes["b"]["instance_id"] = "first"
    assert cluster.run().reason == "b to restart (sys/metrics shows no new process)"


def test_another_version_proves_a_restart():
    cluster = Simulation(instance_id=None)
    cluster.run_program("b")
    cluster.nodes["b"]["version"] = "old"
    assert cluster.run() == Step(Action.REPORT_RESTARTED, "b")


@pytest.mark.parametrize(("uptime", "is_new"), [(0, True), (20.9, True), (21, False), (-500, False)])
def test_uptime_proves_a_restart_if_the_process_is_younger_than_the_program(uptime, is_new):
    cluster = Simulation(instance_id=None)
    cluster.run_program("b")
    cluster.run(20)
    cluster.roll.record_uptime(cluster.roll.restart, uptime, cluster.now)
    assert cluster.run(1).action is Action.WAIT  # the status may be the old process's
    assert (cluster.run().action is Action.REPORT_RESTARTED) == is_new


@pytest.mark.parametrize("is_address_changed", [False, True])
def test_pod_that_returns_under_a_new_id_has_restarted(cluster, is_address_changed):
    cluster.run_program("b")
    cluster.silent = {"b"}
    cluster.nodes["other"] = {}
    assert cluster.run().action is Action.WAIT
    address = "https://192.0.2.1:8200" if is_address_changed else "https://b.example.com:8200"
    cluster.nodes["d"] = {"hostname": "host-b", "api_address": address}
    assert cluster.run() == Step(Action.REPORT_RESTARTED, "d")
    cluster.restart("c")


@pytest.mark.parametrize(
    ("name", "fields", "reason"),
    [
        ("b", {"conditions": ["audit_failing"]}, "b to become healthy (audit_failing)"),
        ("b", {"lag_seconds": 2.1}, "b to catch up"),
        ("a", {"safe_to_stop": False}, "the failure tolerance to return"),
    ],
)
def test_restarted_node_must_recover(cluster, name, fields, reason):
    cluster.run_program("b")
    cluster.nodes["b"]["instance_id"] = "second"
    cluster.nodes[name] |= fields
    assert cluster.run().reason.startswith(reason)


def test_unhealthy_node_goes_first_and_may_keep_its_condition(cluster):
    cluster.nodes["c"]["conditions"] = ["disk_low"]
    cluster.restart("c")


def test_roll_stops_if_a_restarted_node_fails_although_the_next_is_safe_to_stop(cluster):
    cluster.restart("b")
    cluster.silent = {"b"}
    cluster.now += 11
    with pytest.raises(RollFailed, match="b went down again"):
        cluster.run()


@pytest.mark.parametrize(("exit_code", "cause"), [(1, "exit code 1"), (254, "exit code 254"), (-9, "signal 9")])
def test_failed_program_stops_the_roll(cluster, exit_code, cause):
    with pytest.raises(RollFailed, match=f"failed for b, with {cause}"):
        cluster.run_program("b", exit_code)


def test_lost_connection_is_accepted_after_a_slow_reboot(cluster):
    cluster.run_program("b", 255)
    cluster.silent = {"b"}
    assert cluster.run(200).action is Action.WAIT
    cluster.silent = set()
    cluster.nodes["b"]["instance_id"] = "second"
    assert cluster.run() == Step(Action.REPORT_RESTARTED, "b")


def test_slow_reboot_leaves_time_to_read_the_uptime():
    cluster = Simulation(instance_id=None)
    cluster.run_program("b", 255)
    cluster.silent = {"b"}
    cluster.run(200)
    cluster.silent = set()
    assert cluster.run().reason.startswith("b to restart")


def test_lost_connection_is_a_failure_if_the_node_keeps_running(cluster):
    cluster.run_program("b", 255)
    with pytest.raises(RollFailed, match="exit code 255 and no restart"):
        cluster.run(40)


def test_lost_connection_is_a_failure_if_the_node_was_down(cluster):
    cluster.silent = {"c"}
    with pytest.raises(RollFailed, match="exit code 255"):
        cluster.run_program("c", 255)


@pytest.mark.parametrize("is_restarting", [False, True])
def test_removed_node_stops_the_roll(cluster, is_restarting):
    if is_restarting:
        cluster.run_program("b")
    del cluster.nodes["b"]
    with pytest.raises(RollFailed, match="b is no longer a member"):
        cluster.run()


@pytest.mark.parametrize("stage", ["catching up", "completed", "last node"])
def test_roll_stops_if_a_restarted_node_crashes_and_returns_before_its_status_expires(cluster, stage):
    cluster.roll.pending = {"b", "c"}
    cluster.run_program("b")
    cluster.nodes["b"] |= {"instance_id": "second", "lag_seconds": 9 if stage == "catching up" else 0}
    cluster.run()
    if stage == "last node":
        cluster.run_program("c")
    cluster.nodes["b"]["instance_id"] = "third"
    with pytest.raises(RollFailed, match="b restarted a second time"):
        cluster.run()


def test_restart_blocker_holds_all_running_nodes_unless_its_node_is_skipped(cluster):
    cluster.nodes["a"] |= {"safe_to_stop": False, "restart_blockers": ["seal_unreachable"]}
    assert cluster.run().reason == "b to be safe to stop (a: active, seal_unreachable)"
    cluster.roll.pending.remove("a")
    cluster.restart("b")


BLOCKERS = [
    "database_login_rejected",
    "seal_unreachable",
    "reload_failed",
    "storage_unwritable",
    "audit_device_failing",
]


def create_blocked_cluster(code):
    cluster = Simulation(safe_to_stop=False, others_can_serve=True, restart_blockers=[code])
    cluster.ignored_blockers = [code]
    return cluster


@pytest.mark.parametrize("code", BLOCKERS)
def test_ignored_blocker_holds_no_node(code):
    cluster = create_blocked_cluster(code)
    cluster.restart("b")
    cluster.restart("c")
    assert cluster.run() == Step(Action.STEP_DOWN, "a")


@pytest.mark.parametrize(
    ("name", "fields"),
    [
        ("b", {"others_can_serve": False}),
        ("b", {"restart_blockers": BLOCKERS[:2]}),
        ("a", {"restart_blockers": BLOCKERS[1:2]}),
    ],
)
def test_node_with_an_ignored_blocker_is_not_stopped_while_that_is_unsafe_for_another_reason(name, fields):
    cluster = create_blocked_cluster(BLOCKERS[0])
    cluster.nodes[name] |= fields
    assert cluster.run().reason.startswith("b to be safe to stop")


def test_no_further_node_is_stopped_if_the_repair_of_an_ignored_blocker_is_wrong():
    cluster = create_blocked_cluster(BLOCKERS[0])
    cluster.run_program("b")
    cluster.silent.add("b")
    with pytest.raises(RollFailed, match="Timed out waiting for b to start"):
        cluster.run(2 * TIMEOUT_SECONDS)


def test_restarted_node_must_respond_at_its_former_addresses(cluster):
    cluster.run_program("b")
    cluster.nodes["b"]["instance_id"] = "second"
    cluster.roll.restart.failing_address = "https://balancer"
    assert cluster.run().reason.startswith("b to respond at https://balancer")
    cluster.roll.restart.failing_address = ""
    assert cluster.run() == Step(Action.REPORT_RESTARTED, "b")
