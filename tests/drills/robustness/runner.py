"""Run a schedule against a new cluster, and pass what was seen to the model."""

import itertools
import random
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from drills.history import Violation
from drills.robustness import model
from drills.robustness.endpoints import KeepAliveEndpoint
from drills.robustness.monitor import Monitor
from drills.robustness.schedule import OUTAGES, ROLES, SLOWDOWNS, Round, Step
from drills.robustness.site import RequestFailed, Site
from drills.robustness.storages import STORAGES, Storage
from drills.robustness.traffic import Traffic
from support.harness.clusters.cluster import Node
from support.servers.released import PREVIOUS


def run_schedule(
    schedule: Sequence[Round],
    seed: int,
    folder: Path,
    log: Callable[[str], None],
    plants: Collection[str] = (),
    storage: Storage = STORAGES["raft"],
) -> model.Record:
    """Return what was seen, or raise Violation. The logs and the history stay in `folder`."""
    kinds = {step.kind for steps in schedule for step in steps}
    with ExitStack() as closing:
        site = storage.site(folder, closing, kinds, plants, PREVIOUS if "upgrade" in kinds else "")
        site.bootstrap()
        traffic = Traffic(site, seed)
        closing.callback(_save_record, traffic.record, folder / "history.log")
        closing.callback(traffic.close)
        traffic.start()
        monitor = Monitor(site, traffic)
        monitor.start()
        closing.callback(monitor.close)
        runner = Runner(storage, site, traffic, closing, log)
        has_backups = bool(kinds & {"recover", "bucket-outage"})
        if has_backups:
            runner.actions.configure_backups()
        for number, steps in enumerate(schedule, 1):
            log(f"round {number} of {len(schedule)}")
            runner.run_round(steps)
        log("final checks")
        monitor.close()
        traffic.close()
        if has_backups:
            runner.actions.run_await_archive(site.leader())
        runner.check_final_state()
        model.check_coverage(traffic.record, len(schedule))
        return traffic.record


class Runner:
    """A step ends when the clients have been served, so a slow machine makes a run longer, but not weaker."""

    def __init__(
        self, storage: Storage, site: Site, traffic: Traffic, closing: ExitStack, log: Callable[[str], None]
    ) -> None:
        self.actions = storage.actions(site, traffic)
        self._faults = storage.faults(site, traffic)
        self._site = site
        self._traffic = traffic
        self._record = traffic.record
        self._closing = closing
        self._log = log
        self._active_faults: dict[tuple[str, str], Iterator[float | None]] = {}
        self._checked_log_lengths: Counter[str] = Counter()

    def run_round(self, steps: Round) -> None:
        site = self._site
        site.wait_until_serving()
        self._traffic.spread_connections()
        leader = site.leader()
        nodes = dict(zip(ROLES, sorted(site, key=lambda node: node is not leader), strict=True))
        quota = self._record.count_acknowledged() + Counter(model.ACKNOWLEDGED_PER_ROUND_MIN)
        for step in steps:
            self._log(f"  {step}: {nodes[step.role].name}")
            detection_seconds = self._run_step(step, nodes[step.role])
            if site.has_healthy_majority:
                self._traffic.wait_until_served(detection_seconds or 0)
            else:
                self._traffic.attempt_writes()
        site.wait_until_serving()
        site.wait(lambda: self._record.count_acknowledged() >= quota, "requests of every kind are acknowledged")
        with self._traffic.paused():
            self._check_facts(itertools.product(site, self._traffic.sentinels))
            self._check_registers()
        if site.damaged:
            self._check_replicas()
        self._check_logs()
        site.damaged.clear()

    def check_final_state(self) -> None:
        site = self._site
        site.wait_until_balanced()
        self._check_facts(zip(itertools.cycle(site), self._record.facts))
        self._check_registers()
        self._check_replicas()
        self._check_logs()
        model.check_run_so_far(self._record)
        site.wait(self._is_audited, "the audit devices have all records")

    def _run_step(self, step: Step, node: Node) -> float | None:
        """Return what a new fault yields."""
        method = f"{step.verb}_{step.kind.replace('-', '_')}"
        outage = {node.name} if step.kind in OUTAGES + SLOWDOWNS else set()
        if step.verb == "inject":
            self._site.outages |= outage
            fault = getattr(self._faults, method)(node, random.Random(step.variant))
            self._active_faults[step.kind, step.role] = fault
            self._closing.callback(fault.close)
            return next(fault)
        if step.verb == "heal":
            next(self._active_faults.pop((step.kind, step.role)), None)
            self._site.outages -= outage
        elif step.kind == "long-outage":
            self._wait_during_outage()
        else:
            self._site.wait_until_serving()
            self._check_facts(itertools.product(self._site.list_connected(), self._traffic.sentinels))
            getattr(self.actions, method)(node)
        return None

    def _wait_during_outage(self) -> None:
        """Leave the cluster without a quorum or a database, and require that the observer was told so."""
        samples = self._record.samples
        checked_count = model.check_diagnosis(samples)
        self._site.wait(lambda: model.measure_outage(samples) > model.LONG_OUTAGE_SECONDS, "the outage has lasted")
        model.check_long_outage(model.check_diagnosis(samples) - checked_count)

    def _check_facts(self, probes: Iterator[tuple[Node, model.Fact]]) -> None:
        site = self._site
        traffic = self._traffic
        endpoints = {node.name: KeepAliveEndpoint.create(node.name, node) for node in site}
        try:
            for node, fact in probes:
                site.wait(partial(traffic.observe, endpoints[node.name], fact), f"{node.name} reads {fact.name}")
        finally:
            for endpoint in endpoints.values():
                endpoint.close()
        model.check_facts(self._record)

    def _check_registers(self) -> None:
        site = self._site
        traffic = self._traffic
        endpoint = site.endpoints[site.leader().name]
        keys = {operation.key for operation in self._record.operations}
        final = {key: site.wait(partial(traffic.read_register, endpoint, key), f"{key} is read") for key in keys}
        model.check_registers(self._record, final)

    def _check_replicas(self) -> None:
        model.check_replicas(self._site.compare_replicas(), self._site.nodes)

    def _check_logs(self) -> None:
        """Check what the nodes have logged since the last call."""
        logs = {node.name: node.log[self._checked_log_lengths[node.name] :] for node in self._site.machines}
        logs = {name: log[: log.rfind("\n") + 1] for name, log in logs.items()}  # the last line may be incomplete
        self._checked_log_lengths.update({name: len(log) for name, log in logs.items()})
        model.check_differences(logs, self._site.damaged)

    def _is_audited(self) -> bool:
        try:
            model.check_audit(self._record, self._site.read_audited_ids())
        except Violation as error:  # the records may still be in a spool
            raise RequestFailed(str(error)) from error
        return True


def _save_record(record: model.Record, path: Path) -> None:
    entries = (*record.rewinds, *record.operations, *record.observations, *record.samples, *record.usages)
    path.write_text("".join(f"{entry}\n" for entry in entries))
