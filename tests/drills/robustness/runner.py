"""Run a schedule against a new cluster, and pass what was seen to the model."""

import itertools
import random
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from drills.history import Violation
from drills.robustness import model
from drills.robustness.actions import RAFT, Actions
from drills.robustness.faults import Faults
from drills.robustness.schedule import OUTAGES, ROLES, Round, Step
from drills.robustness.site import RequestFailed, Site
from drills.robustness.traffic import Traffic
from support.harness.clusters.cluster import Node


def run_schedule(
    schedule: Sequence[Round], seed: int, folder: Path, log: Callable[[str], None], plant: str = ""
) -> Counter[str]:
    """Return the numbers of acknowledged requests, or raise Violation. The logs and the history stay in `folder`."""
    kinds = {step.kind for steps in schedule for step in steps}
    with ExitStack() as closing:
        site = Site(folder, closing, kinds, plant)
        site.bootstrap()
        traffic = Traffic(site, seed)
        closing.callback(_save_record, traffic.record, folder / "history.log")
        closing.callback(traffic.close)
        traffic.start()
        runner = Runner(site, traffic, closing, log)
        has_backups = bool(kinds & {"recover", "bucket-outage"})
        if has_backups:
            runner.actions.configure_backups()
        for number, steps in enumerate(schedule, 1):
            log(f"round {number} of {len(schedule)}")
            runner.run_round(steps)
        log("final checks")
        traffic.close()
        if has_backups:
            runner.actions.run_await_archive(site.leader())
        runner.check_final_state()
        model.check_coverage(traffic.record, len(schedule))
        return traffic.record.count_acknowledged()


class Runner:
    """Advances by requests, never by time: a slow machine makes a run longer, but not weaker."""

    def __init__(self, site: Site, traffic: Traffic, closing: ExitStack, log: Callable[[str], None]) -> None:
        self.actions = Actions(site, traffic)
        self._faults = Faults(site, traffic)
        self._site = site
        self._traffic = traffic
        self._record = traffic.record
        self._closing = closing
        self._log = log
        self._active_faults: dict[tuple[str, str], Iterator[None]] = {}

    def run_round(self, steps: Round) -> None:
        site = self._site
        site.wait_until_serving()
        leader = site.leader()
        nodes = dict(zip(ROLES, sorted(site, key=lambda node: node is not leader), strict=True))
        quota = self._record.count_acknowledged() + Counter(model.ACKNOWLEDGED_PER_ROUND_MIN)
        for step in steps:
            self._log(f"  {step}: {nodes[step.role].name}")
            self._run_step(step, nodes[step.role])
            self._traffic.wait_for_writes(has_quorum=len(site.outages) < 2)
            model.check_facts(self._record)
        site.wait_until_serving()
        site.wait(lambda: self._record.count_acknowledged() >= quota, "requests of every kind are acknowledged")
        with self._traffic.paused():
            self._check_facts(itertools.product(site, self._traffic.sentinels))
            self._check_registers()

    def check_final_state(self) -> None:
        site = self._site
        self._check_facts(zip(itertools.cycle(site), self._record.facts))
        self._check_registers()
        model.check_replicas(
            site.wait(self._compare_replicas, "all replicas are compared"), {n.name: n.log for n in site}
        )
        site.wait(self._is_audited, "the audit devices have all records")

    def _run_step(self, step: Step, node: Node) -> None:
        method = f"{step.verb}_{step.kind.replace('-', '_')}"
        outage = {node.name} if step.kind in OUTAGES else set()
        if step.verb == "inject":
            self._site.outages |= outage
            fault = getattr(self._faults, method)(node, random.Random(step.variant))
            self._active_faults[step.kind, step.role] = fault
            self._closing.callback(fault.close)
            next(fault)
        elif step.verb == "heal":
            next(self._active_faults.pop((step.kind, step.role)), None)
            self._site.outages -= outage
        else:
            self._site.wait_until_serving()
            self._check_facts(itertools.product(self._site.available, self._traffic.sentinels))
            getattr(self.actions, method)(node)

    def _check_facts(self, probes: Iterator[tuple[Node, model.Fact]]) -> None:
        site = self._site
        traffic = self._traffic
        for node, fact in probes:
            site.wait(partial(traffic.observe, site.endpoints[node.name], fact), f"{node.name} reads {fact.name}")
        model.check_facts(self._record)

    def _check_registers(self) -> None:
        site = self._site
        traffic = self._traffic
        endpoint = site.endpoints[site.leader().name]
        keys = {operation.key for operation in self._record.operations}
        final = {key: site.wait(partial(traffic.read_register, endpoint, key), f"{key} is read") for key in keys}
        model.check_registers(self._record, final)

    def _compare_replicas(self) -> dict[str, str] | None:
        site = self._site
        path = f"{RAFT}/verify"
        after_index = site.call_once("POST", path).data["after_index"]
        site.wait(lambda: not site.call_once("GET", path).data["in_progress"], "the replica check is complete")
        result = site.call_once("GET", path).data
        states = {name: node["state"] for name, node in result["nodes"].items()}
        is_conclusive = result["index"] > after_index and {"unreachable", "unverified"}.isdisjoint(states.values())
        return states if is_conclusive else None

    def _is_audited(self) -> bool:
        try:
            model.check_audit(self._record, self._site.read_audited_ids())
        except Violation as error:  # the records may still be in a spool
            raise RequestFailed(str(error)) from error
        return True


def _save_record(record: model.Record, path: Path) -> None:
    path.write_text("".join(f"{entry}\n" for entry in (*record.rewinds, *record.operations, *record.observations)))
