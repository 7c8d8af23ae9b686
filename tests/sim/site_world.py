"""Two sites of one whole Raft node each, with real files. Only time, threads and the network between them are simulated.

The shared records of each site are recorded at every index of its log. Whenever a secondary applies entries, its shared
records must equal those recorded for its position. Once the faults end, it must catch up.
"""

import asyncio
import contextvars
import json
import random
import shutil
import time
from collections import Counter
from contextlib import ExitStack
from unittest.mock import patch

from sim.history import Violation
from support.harness.raft_node import Body, RaftNode
from support.servers.server import free_port

from strongroom_cluster import history
from strongroom_cluster.journal import FileJournal
from strongroom_cluster.shipping.local_keys import is_replicated_key
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.web import WebClient, WebRequestFailed, WebResponse
from strongroom_node.sites import sender
from strongroom_node.sites.state import Phase
from strongroom_node.system.cluster import replication
from strongroom_storage.entry import FLAGS_OFFSET
from strongroom_storage.errors import StorageError

DR = "sys/replication/dr/"
FAULT_SECONDS = 20.0
RECOVERY_SECONDS_MAX = 180.0
"""Three times the longest backoff between full copies."""
REQUEST_ERRORS = (RequestError, StorageError)


class Site:
    """One node, across its crashes. `node` is None while it is down."""

    def __init__(self, world, name):
        self.world, self.name, self.address = world, name, f"http://127.0.0.1:{free_port()}"
        self.node = None
        self.id = self.share = ""
        self.records_by_index = {}
        self.snapshot = b""
        self._starts = 0
        self._requests = {}  # a dict, because the order of a set of tasks differs between runs

    @property
    def folder(self):
        return self.world.folder / f"{self.name}-{self._starts}"

    @property
    def state(self):
        """Return the replication state, or None unless the node is unsealed."""
        is_up = self.node is not None and not self.node.store.barrier.is_sealed
        return self.node.core.replication.store.state if is_up else None

    @property
    def phase(self):
        return self.state and self.state.phase

    def read_records(self):
        """Return the ciphertext of the shared records, without the index, which differs between sites."""
        records = self.node.store.backend.scan_records(b"\x01")(1 << 20)
        return {key: bytes(record[FLAGS_OFFSET:]) for key, record in records if is_replicated_key(key)}

    async def start(self):
        node = self.node = RaftNode(self.folder, api_addr=self.address)
        machine = node.store._components.machine
        apply = machine.apply

        def apply_and_record(index, *entry):
            apply(index, *entry)
            if node is self.node:
                self.records_by_index[index] = self.read_records()

        machine.apply = apply_and_record
        node.store.barrier.unreadable.on_found.append(lambda key: node.failures.append(Violation(f"{key} is corrupt")))
        node.store.log.after_apply(lambda _index: node is self.node and self.world.check_position(self))
        await node.core.start()
        if self.share:
            node.share = self.share
            await node.unseal()
            self.world.check_position(self)
        else:
            await node.init()
            self.id, self.share = node.core.replication.context.site_id, node.share

    async def crash(self):
        """Keep the files as they are at this instant. Whatever the node does while it stops has no effect."""
        node, self.node, abandoned = self.node, None, self.folder
        self._starts += 1
        shutil.copytree(abandoned, self.folder)
        for task in list(self._requests):
            task.cancel()
        await node.core.stop()
        shutil.rmtree(abandoned)

    async def serve(self, handle):
        """Run `handle(node)` as the server would, even if the caller gives up. Raises WebRequestFailed if the node dies."""
        node = self.node
        if node is None:
            raise WebRequestFailed("connection refused")
        task = asyncio.create_task(handle(node), context=contextvars.Context())
        self._requests[task] = None
        task.add_done_callback(self._end_request)
        await asyncio.wait([task])
        if node is not self.node:
            raise WebRequestFailed("connection reset")
        return task.result()

    async def request(self, operation, path, token=None, **data):
        """Return the response to a client's request, or raise one of REQUEST_ERRORS or WebRequestFailed."""
        return await self.serve(lambda node: node.request(operation, path, token=token or self.world.token, **data))

    def _end_request(self, task):
        del self._requests[task]
        if not task.cancelled():
            task.exception()  # the caller may have timed out


class SiteWorld:
    """The sites, their clients, an operator and the faults. `run` raises Violation if an invariant breaks."""

    def __init__(self, seed, folder, *, is_traced=False):
        self.rng, self.folder, self.is_traced = random.Random(seed), folder, is_traced
        self.sites = self.east, self.west = Site(self, "east"), Site(self, "west")
        self.counts = Counter()
        self.token = ""
        self.is_hostile = False
        self._violation = None
        self._is_cut = False
        self._loss_rate = self.rng.choice([0, 0.02, 0.1])
        self._delay_seconds = self.rng.choice([0.001, 0.02, 0.1])

    def record_event(self, event, detail=""):
        self.counts[event] += 1
        if self.is_traced:
            print(f"=== {time.monotonic():.4f} {event} {detail}")

    # Invariants

    def check_position(self, site):
        """Compare a secondary with its primary's past. Do not raise, because the caller may be the node."""
        if site.state is None or site.node.store.barrier.keys.is_root_key_stale or self._violation:
            return
        position = site.node.core.replication.store.read_progress().position
        if not position.site:
            return
        primary = next(each for each in self.sites if each.id == position.site)
        self.counts["comparisons"] += 1
        self._compare(site, primary.records_by_index.get(position.index, {}), f"{primary.name} at {position.index}")

    def _compare(self, site, expected, source):
        records = site.read_records()
        if records != expected and not self._violation:
            keys = sorted(key for key in records.keys() | expected.keys() if records.get(key) != expected.get(key))
            self._violation = f"{site.name} differs from {source} in {len(keys)} records, such as {keys[0]!r}"
            self.record_event("violations", self._violation)

    def _raise_violation(self):
        for site in self.sites:
            if site.node is not None and site.node.failures:
                raise Violation(f"{site.name} stopped: {site.node.failures[0]!r}")
        if self._violation:
            raise Violation(self._violation)

    # The network

    async def _send_request(self, client, _method, url, *, body, timeout_seconds, **_options):
        """Deliver a link message in place of `WebClient.send_request`. Either direction may be late or lost."""
        target = next(site for site in self.sites if url.startswith(site.address + "/"))
        source = self.west if target is self.east else self.east
        try:
            async with asyncio.timeout(timeout_seconds):
                if source.node is None or source.node.core.replication.client._web is not client:
                    raise WebRequestFailed("the sender has crashed")
                await self._transmit()
                try:
                    response = await target.serve(lambda node: node.core.replication.handle_link_message(body))
                    status, data = 200, response.body
                except REQUEST_ERRORS as error:
                    status = 400 if isinstance(error, BadRequest) else 503
                    data = json.dumps({"errors": [repr(error)]}).encode()
                await self._transmit()
        except TimeoutError:
            raise WebRequestFailed("timed out") from None
        return WebResponse(status=status, headers={}, body=data)

    async def _transmit(self):
        rng = self.rng
        is_late = self.is_hostile and rng.random() < 0.02
        await asyncio.sleep(rng.uniform(0, 2) if is_late else rng.expovariate(1 / self._delay_seconds))
        if self._is_cut or (self.is_hostile and rng.random() < self._loss_rate):
            self.counts["lost messages"] += 1
            await asyncio.sleep(rng.choice([0, 0, 0, 0.5, 3]))
            raise WebRequestFailed("connection reset")

    # Faults and clients

    async def _crash(self, site):
        self.record_event("crashes", site.name)
        await site.crash()
        if self.rng.random() < 0.3:
            self.record_event("reboots", site.name)  # the node rebuilds its store from a checkpoint and the journal
            marker = site.folder / "state"
            marker.write_text(json.dumps(json.loads(marker.read_text()) | {"boot": "earlier"}))
        await asyncio.sleep(self.rng.uniform(0, 1.5))
        await site.start()

    async def _partition(self):
        self.record_event("partitions")
        self._is_cut = True
        await asyncio.sleep(self.rng.uniform(0.1, 3))
        self._is_cut = False

    async def _compact(self):
        site = self.rng.choice(self.sites)
        if site.node is not None:
            self.record_event("checkpoints", site.name)
            site.node.store._files.checkpointer.start_checkpoint()

    async def _write(self):
        """Send a write to either site. A secondary that accepted it would differ from its primary."""
        rng = self.rng
        site, name, value = rng.choice(self.sites), f"n{rng.randrange(12)}", "x" * rng.randrange(1, 2000)
        requests = [
            (8, "update", f"kv/data/{name}", {"data": {"value": value}}),
            (3, "delete", f"kv/metadata/{name}", {}),
            (2, "update", "auth/token/create", {"ttl": "2s", "policies": ["default"]}),
            (1, "update", f"sys/policies/acl/{name}", {"policy": f'path "{value[:50]}" {{ capabilities = ["read"] }}'}),
            (1, "update", f"sys/mounts/{name[:2]}", {"type": "kv"}),
            (1, "delete", f"sys/mounts/{name[:2]}", {}),
            (0.5, "update", "sys/rotate", {}),
        ]
        _, operation, path, data = rng.choices(requests, [request[0] for request in requests])[0]
        await site.request(operation, path, **data)
        self.counts["writes"] += 1

    # The operator

    async def _operate(self):
        """Finish the last change of roles, or else start a switchover, a forced promotion or a restore."""
        primary, secondary = self.sites if self.east.phase is Phase.RUNNING else reversed(self.sites)
        if (primary.phase, secondary.phase) != (Phase.RUNNING, Phase.STREAMING):
            return
        action = self.rng.choice(["switch over", "switch over", "force", "snapshot", "snapshot"])
        self.record_event("operations", f"{action} from {primary.name}")
        if action == "switch over":
            await primary.request("update", DR + "primary/demote")
        elif action == "force":
            await secondary.request("update", DR + "secondary/promote", force=True)
            self.record_event("forced promotions")
        elif primary.snapshot:
            await primary.request("update", "sys/storage/raft/snapshot", upload=Body(primary.snapshot))
            self.record_event("restores")
        else:
            primary.snapshot = await primary.serve(self._save_snapshot)

    async def _save_snapshot(self, node):
        response = await node.request("read", "sys/storage/raft/snapshot", token=self.token)
        return b"".join([chunk async for chunk in response.stream.pieces])

    async def _repair(self):
        """Do what the runbooks say for the state of the sites."""
        for site, other in (self.sites, self.sites[::-1]):
            if site.phase is Phase.DEMOTED and other.phase is Phase.STREAMING:
                await self._promote(other, site)
            elif site.phase is Phase.RUNNING and other.phase in {Phase.FENCED, Phase.DISABLED}:
                await self._link(site, other)

    async def _promote(self, secondary, demoted):
        expected = demoted.read_records()
        response = await secondary.request("update", DR + "secondary/promote")
        if response.data["exact"]:
            self.record_event("switchovers")
            if demoted.records_by_index[response.data["last_index"]] != expected:
                raise Violation(f"the promotion of {secondary.name} lost writes, and reported that it is exact")

    async def _link(self, primary, secondary):
        is_new = secondary.phase is Phase.DISABLED
        self.record_event("activations", secondary.name)
        name = f"{secondary.name}-{self.counts['activations']}"
        response = await primary.request("update", DR + "primary/secondary-token", id=name, ttl="10s")
        path = DR + ("secondary/enable" if is_new else "secondary/update-primary")
        token = self._west_token if is_new else None
        await secondary.request("update", path, token, body={"token": response.wrap_info.token})

    # The schedule

    async def run(self):
        with ExitStack() as stack:
            for change in self._build_patches():
                stack.enter_context(change)
            try:
                await self._set_up()
                await self._inject_faults()
                await self._recover()
            finally:
                for site in self.sites:
                    if site.node is not None:
                        await site.node.core.stop()

    def _build_patches(self):
        """Replace the network, and shrink the limits so that a short run compacts the log and splits transfers."""
        rng = self.rng

        def send_request(client, *arguments, **options):
            return self._send_request(client, *arguments, **options)

        return [
            patch.object(WebClient, "send_request", send_request),
            patch.dict(FileJournal.__init__.__kwdefaults__, segment_bytes=16 << 10),
            patch.object(replication, "KEEP_LOG_BYTES_MIN", 1),
            patch.object(history, "TAIL_BYTES_MAX", rng.choice([1, 8 << 10, 1 << 20])),
            patch.object(sender, "PULL_BYTES_MAX", rng.choice([2 << 10, 8 << 10, 1 << 20])),
            patch.object(sender, "COPY_PART_BYTES", rng.choice([1, 1 << 20])),
        ]

    async def _set_up(self):
        for site in self.sites:
            await site.start()
        self.token, self._west_token = self.east.node.token, self.west.node.token
        await self.east.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
        await self.east.request("update", DR + "primary/enable", keep_log_bytes=self.rng.choice([1, 1 << 20]))
        if self.rng.random() < 0.7:  # otherwise the faults also hit the activation
            await self._link(self.east, self.west)

    async def _inject_faults(self):
        rng, self.is_hostile = self.rng, True
        crash_seconds = rng.choice([3, 6, 15])
        actions = [
            (crash_seconds, lambda: self._crash(self.east)),
            (crash_seconds, lambda: self._crash(self.west)),
            (rng.choice([2, 8]), self._partition),
            (rng.choice([1, 4]), self._compact),
            (rng.choice([0.7, 2, 20]), self._operate),
            (0.3, self._repair),
            *[(0.2, self._write)] * 3,
        ]
        deadline = time.monotonic() + FAULT_SECONDS
        tasks = [self._repeat(mean_seconds, action, deadline) for mean_seconds, action in actions]
        for outcome in await asyncio.gather(*tasks, return_exceptions=True):
            if outcome is not None:
                raise outcome
        self.is_hostile = False
        self._raise_violation()

    async def _repeat(self, mean_seconds, action, deadline):
        while time.monotonic() + (delay := self.rng.expovariate(1 / mean_seconds)) < deadline:
            await asyncio.sleep(delay)
            await self._attempt(action)

    async def _attempt(self, action):
        try:
            await action()
        except (WebRequestFailed, *REQUEST_ERRORS) as error:
            self.record_event("failed requests", f"{action.__name__}: {error!r}")

    async def _recover(self):
        deadline = time.monotonic() + RECOVERY_SECONDS_MAX
        while {site.phase for site in self.sites} != {Phase.RUNNING, Phase.STREAMING} or (
            self.east.read_records() != self.west.read_records()
        ):
            self._raise_violation()
            if time.monotonic() > deadline:
                states = {site.name: (site.phase, site.node.core.replication.context.last_error) for site in self.sites}
                raise Violation(f"the sites did not converge after the faults ended: {states}")
            await self._attempt(self._repair)
            await asyncio.sleep(0.5)
        self._raise_violation()
        self.counts["full copies"] += sum(site.state.full_copy_count for site in self.sites)
