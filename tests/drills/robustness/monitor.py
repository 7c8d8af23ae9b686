"""Sample the clients' progress and the nodes' resources in a thread, and apply the model's rules during each step."""

import os
import threading
import time
from contextlib import suppress
from pathlib import Path

from drills.robustness import model
from drills.robustness.site import Site
from drills.robustness.traffic import Traffic
from support.harness.clusters.cluster import Node
from support.harness.faults.corruption import PARTS

SAMPLE_INTERVAL_SECONDS = 0.25
SAMPLES_PER_CHECK = 8
SAMPLE_SECONDS_MAX = 1.0  # in a longer interval, the clients' own process did not run


class Monitor:
    """Runs between `start` and `close`. It passes a violation to the site, whose next wait raises it."""

    def __init__(self, site: Site, traffic: Traffic) -> None:
        self._site = site
        self._traffic = traffic
        self._record = traffic.record
        self._sampled_at = time.monotonic()
        self._cpu_waits: dict[int, float] = {}
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def start(self) -> None:
        self._thread.start()

    def close(self) -> None:
        self._stopping.set()
        self._thread.join()

    def _run(self) -> None:
        record = self._record
        try:
            while not self._stopping.wait(SAMPLE_INTERVAL_SECONDS):
                record.samples.append(self._take_sample())
                if len(record.samples) % SAMPLES_PER_CHECK == 0:
                    record.usages += self._measure_usages()
                    model.check_run_so_far(record)
            record.usages += self._measure_usages()  # the last step may end between two checks
        except Exception as error:
            self._site.failure = error

    def _take_sample(self) -> model.Sample:
        traffic = self._traffic
        previous_at = self._sampled_at
        self._sampled_at = time.monotonic()
        seconds = self._sampled_at - previous_at - self._measure_cpu_wait()
        unserved = [name for name, span in traffic.latest_successes.items() if span.ended_at < previous_at]
        failing = [] if traffic.is_paused else unserved
        return model.Sample(
            self._sampled_at,
            min(max(seconds, 0), SAMPLE_SECONDS_MAX),
            waiting_clients=failing if self._site.has_healthy_majority else [],
            failing_clients=failing,
            problem_lists=traffic.observer.take_lists(),
        )

    def _measure_usages(self) -> list[model.Usage]:
        return [_measure_usage(node, self._site.get_storage_directory(node)) for node in self._site.machines]

    def _measure_cpu_wait(self) -> float:
        """Return the longest time since the last call for which a node's event loop was ready, but had no CPU."""
        previous = self._cpu_waits
        self._cpu_waits = {}
        for node in self._site.machines:
            if process := node.process:
                with suppress(OSError):  # it has exited
                    self._cpu_waits[process.pid] = int(_read_process_file(process.pid, "schedstat").split()[1]) / 1e9
        return max((seconds - previous.get(pid, 0) for pid, seconds in self._cpu_waits.items()), default=0)


def _measure_usage(node: Node, storage_directory: Path) -> model.Usage:
    files = [Path(parent, name) for parent, _, names in os.walk(node.data) for name in names if name != "ballast"]
    process = node.process
    return model.Usage(
        node.name,
        store_bytes=_measure_file(storage_directory / PARTS["store"]),
        directory_bytes=sum(map(_measure_file, files)),
        memory_bytes=_measure_memory(process.pid) if process else 0,
    )


def _measure_file(path: Path) -> int:
    with suppress(OSError):  # it was deleted, or its disk has no power
        return 512 * path.stat().st_blocks
    return 0


def _measure_memory(pid: int) -> int:
    """Return the memory that the kernel cannot reclaim from a process. That excludes the mapped store."""
    with suppress(OSError, IndexError):  # it has exited
        return int(_read_process_file(pid, "status").split("RssAnon:")[1].split()[0]) << 10
    return 0


def _read_process_file(pid: int, name: str) -> str:
    return Path(f"/proc/{pid}/{name}").read_text()
