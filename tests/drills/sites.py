"""Drills of two replicated sites: planned switchovers, and the loss of the primary site."""

import asyncio
import itertools
import time
from contextlib import suppress

from drills.history import Violation
from drills.load import MOUNT, RETRY_INTERVAL_SECONDS, Connection, Load
from drills.stage import REST_SECONDS, Drill
from support.harness.clusters.cluster import Cluster, Node
from support.harness.clusters.sites import DR, Sites

LOST_WRITES_MIN = 20
"""Writes that the primary acknowledges during the partition, before it is killed."""


def link_second_site(drill: Drill) -> Sites:
    """Start a Raft cluster of the same size as the drill's, and make it the secondary."""
    west = Cluster(drill.cluster.folder / "west", len(drill.cluster.nodes), binary=drill.cluster.binary)
    sites = Sites(drill.cluster, west)
    for resource in (west, *sites.relays.values()):
        drill.closing.callback(resource.close)
    west.bootstrap()
    sites.link()
    return sites


async def switchover(drill: Drill) -> None:
    """Switch back and forth while clients use all nodes of both sites.

    Both sites share one history. It is linearizable only if no write is lost and the sites never both acknowledge.
    """
    sites = await asyncio.to_thread(link_second_site, drill)
    primary, secondary = sites.east, sites.west
    loads = {site: Load(site, writers=1, readers=1) for site in (primary, secondary)}
    loads[secondary].share_history(loads[primary])
    await asyncio.to_thread(loads[primary].prepare)
    copies, pauses = [sites.read_status(site)["copies"] for site in loads], []
    for load in loads.values():
        load.start()
    try:
        for _ in drill.rounds():
            await asyncio.sleep(REST_SECONDS)
            first_write = asyncio.create_task(drill.time_first_write(loads[secondary], time.monotonic()))
            report = await asyncio.to_thread(sites.switch_over, primary, secondary)
            pauses.append(await first_write)
            assert (report["exact"], report["changes"]) == (True, []), report
            primary, secondary = secondary, primary
            await asyncio.to_thread(sites.wait_until_current, primary, secondary)
    finally:
        await asyncio.gather(*(load.stop() for load in loads.values()))
    await loads[primary].check()
    assert [sites.read_status(site)["copies"] for site in loads] == copies, "a switchover caused a full copy"
    drill.report.add_durations("write pause", pauses)
    drill.report.add_client_counts(loads[primary])


class NewSecretWriters:
    """One client per node of a site. Each write creates a new secret, so that a lost write is a missing name."""

    def __init__(self, site: Cluster, folder: str) -> None:
        self.acknowledged: set[str] = set()
        self.unknown: set[str] = set()
        self._names = (f"{folder}/{number}" for number in itertools.count())
        self._is_stopping = False
        self._tasks = [asyncio.create_task(self._write(node, site.token)) for node in site]

    async def _write(self, node: Node, token: str) -> None:
        connection = Connection(node, token)
        while not self._is_stopping:
            name, status = next(self._names), 0
            with suppress(OSError, TimeoutError, ValueError):
                status, _ = await connection.request("POST", f"{MOUNT}/data/{name}", {"data": {"v": name}})
            if status != 400:
                (self.acknowledged if status == 200 else self.unknown).add(name)
            await asyncio.sleep(RETRY_INTERVAL_SECONDS)
        connection.close()

    async def stop(self) -> None:
        self._is_stopping = True
        await asyncio.gather(*self._tasks)


async def disaster(drill: Drill) -> None:
    """Partition and kill the primary under writes, promote the secondary, and compare the loss report with the clients.

    The old primary then returns, must acknowledge nothing, and becomes the secondary of the next round.
    """
    sites = await asyncio.to_thread(link_second_site, drill)
    primary, secondary = sites.east, sites.west
    await asyncio.to_thread(Load(primary).prepare)
    promotions, acknowledged, lost = [], 0, 0
    for number in drill.rounds():
        folder = f"round{number}"
        writers = NewSecretWriters(primary, folder)
        try:
            await _destroy_primary(drill, sites, primary, secondary, writers)
            count, start = len(writers.acknowledged), time.monotonic()
            await asyncio.to_thread(sites.succeed, secondary, DR + "secondary/promote", {"force": True})
            await asyncio.to_thread(sites.succeed, secondary, f"{MOUNT}/data/promoted", {"data": {"v": number}})
            promotions.append(time.monotonic() - start)
            sites.set_partitioned(False)
            await asyncio.gather(*(asyncio.to_thread(primary.start, node) for node in primary))
            await asyncio.to_thread(sites.wait_for_state, primary, "fenced")
        finally:
            await writers.stop()
        if len(writers.acknowledged) != count:
            raise Violation("the old primary acknowledged a write after the promotion")
        lost += await asyncio.to_thread(_check_loss_report, sites, secondary, writers, folder)
        acknowledged += count
        primary, secondary = secondary, primary
        await asyncio.to_thread(_fail_back, sites, primary, secondary, folder)
    drill.report.add_durations("promotion", promotions)
    drill.report.figures |= {"writes acknowledged": acknowledged, "lost and reported": lost, "lost and not reported": 0}


async def _destroy_primary(
    drill: Drill, sites: Sites, primary: Cluster, secondary: Cluster, writers: NewSecretWriters
) -> None:
    await drill.wait(lambda: bool(writers.acknowledged), "the primary acknowledges writes")
    await asyncio.to_thread(sites.wait_until_current, primary, secondary)
    sites.set_partitioned(True)
    count = len(writers.acknowledged) + LOST_WRITES_MIN + len(primary.nodes)  # some responses are in flight
    await drill.wait(lambda: len(writers.acknowledged) >= count, "the partitioned primary acknowledges writes")
    await asyncio.gather(*(asyncio.to_thread(primary.kill, node) for node in primary))
    await asyncio.sleep(REST_SECONDS)  # the clients read the last responses


def _check_loss_report(sites: Sites, primary: Cluster, writers: NewSecretWriters, folder: str) -> int:
    """Raise Violation unless the report names exactly the missing writes. Return how many were acknowledged."""
    primary.wait(lambda: sites.succeed(primary, DR + "lost", method="GET").data["exact"], "the loss report is exact")
    changes = sites.succeed(primary, DR + "lost", method="GET").data["changes"]
    reported = {change["path"].removeprefix(f"{MOUNT}/") for change in changes if change["operation"] == "written"}
    stored = {
        f"{folder}/{key}" for key in sites.succeed(primary, f"{MOUNT}/metadata/{folder}", method="LIST").data["keys"]
    }
    missing = writers.acknowledged - stored
    if missing - reported:
        raise Violation(f"lost, but not reported: {sorted(missing - reported)[:5]}")
    if surplus := reported - missing - (writers.unknown - stored):
        raise Violation(f"reported, but not lost: {sorted(surplus)[:5]}")
    assert len(missing) >= LOST_WRITES_MIN
    return len(missing)


def _fail_back(sites: Sites, primary: Cluster, fenced: Cluster, name: str) -> None:
    sites.succeed(fenced, DR + "secondary/update-primary", sites.issue_token(primary, fenced, name))
    sites.wait_until_current(primary, fenced)
