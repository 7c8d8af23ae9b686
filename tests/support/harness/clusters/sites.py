"""Two clusters of real server processes, one of which replicates the other."""

import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from support.harness.clusters.cluster import Cluster, Node, NoResponse, Reply

DR = "sys/replication/dr/"


class Relay:
    """A TCP load balancer in front of a site, which can be cut. `traffic` is everything that it carried."""

    def __init__(self, site: Cluster) -> None:
        self.traffic = bytearray()
        self.is_recording = False
        self._site = site
        self._is_cut = False
        self._sockets: set[socket.socket] = set()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def set_cut(self, is_cut: bool) -> None:
        self._is_cut = is_cut
        for each in list(self._sockets) if is_cut else ():
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.set_cut(True)
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, suppress(OSError, IndexError):
            node = self._site.running()[-1]
            with socket.create_connection((node.host, node.port)) as server:
                self._sockets |= {client, server}
                if not self._is_cut:
                    responses = threading.Thread(target=self._copy, args=(server, client), daemon=True)
                    responses.start()
                    self._copy(client, server)
                    responses.join()
                self._sockets -= {client, server}

    def _copy(self, source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                if self.is_recording:
                    self.traffic += data
                target.sendall(data)
        for each in (source, target):
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)


class Sites:
    """The clusters `east` and `west`, which reach each other only through their relays.

    After `link`, both accept `token`, the root token of `east`. Use `find_active` for a secondary's active node,
    because `Cluster.leader` expects the health status 200.
    """

    def __init__(self, east: Cluster, west: Cluster) -> None:
        self.east, self.west = east, west
        self.relays = {east: Relay(east), west: Relay(west)}

    @property
    def token(self) -> str:
        return self.east.token

    def call(self, site: Cluster, path: str, body: Any = None, method: str = "POST", **more: Any) -> Reply:
        """Send a request with the site's root token to one of its nodes."""
        return site.running()[0].request(method, path, body, site.token, seconds=60, **more)

    def succeed(self, site: Cluster, path: str, body: Any = None, method: str = "POST") -> Reply:
        reply = self.call(site, path, body, method)
        assert reply.status < 300, f"{method} {path}: {reply}"
        return reply

    def read_status(self, site: Cluster) -> dict[str, Any]:
        """Return the site's replication status, or an empty one if no node responds."""
        for node in site.running():
            with suppress(NoResponse):
                reply = node.request("GET", DR + "status")
                if reply.status == 200:
                    return reply.data
        return {}

    def find_active(self, site: Cluster) -> Node:
        active: list[Node] = []

        def is_one_active() -> bool:
            active[:] = [
                node for node in site.running() if not node.request("GET", "sys/health", seconds=60).body["standby"]
            ]
            return len(active) == 1

        site.wait(is_one_active, "one node is active")
        return active[0]

    def issue_token(self, primary: Cluster, secondary: Cluster, name: str, **more: Any) -> dict[str, str]:
        """Return the body with which `secondary` follows `primary`."""
        body = {"id": name, "secondary_api_addr": self.relays[secondary].address, **more}
        token = self.succeed(primary, DR + "primary/secondary-token", body).body["wrap_info"]["token"]
        return {"token": token, "primary_api_addr": self.relays[primary].address}

    def link(self, **primary_settings: Any) -> None:
        """Make `east` the primary and `west` its secondary, and wait for the first copy."""
        for site in (self.east, self.west):  # a database cluster raises its format a few seconds after it starts
            site.wait(lambda site=site: self.call(site, DR + "primary/enable").status == 204, "replication works")
        self.succeed(self.west, DR + "primary/disable")
        if primary_settings:
            self.succeed(self.east, DR + "primary/enable", primary_settings)
        self.succeed(self.west, DR + "secondary/enable", self.issue_token(self.east, self.west, "west"))
        self.west.token = self.token
        self.wait_until_current(self.east, self.west)

    def wait_for_state(self, site: Cluster, state: str) -> None:
        site.wait(lambda: self.read_status(site).get("state") == state, f"the state is {state}")

    def wait_until_current(self, primary: Cluster, secondary: Cluster) -> None:
        """Wait until the secondary streams, and has everything that the primary has now."""
        self.wait_for_state(primary, "running")
        # A standby may not have applied the last acknowledged write yet.
        replies = [node.request("GET", DR + "status", seconds=60) for node in primary.running()]
        index = max(reply.data["last_wal"] for reply in replies if reply.status == 200)

        def is_current() -> bool:
            status = self.read_status(secondary)
            is_streaming = status.get("state") == "stream-wals" and status["lag_seconds"] is not None
            return is_streaming and status["last_remote_wal"] >= index

        secondary.wait(is_current, f"the secondary has index {index}")

    def switch_over(self, primary: Cluster, secondary: Cluster) -> dict[str, Any]:
        """Demote one site and promote the other. Return the loss report of the promotion."""
        self.succeed(primary, DR + "primary/demote")
        return self.succeed(secondary, DR + "secondary/promote").data

    def set_partitioned(self, is_partitioned: bool) -> None:
        for relay in self.relays.values():
            relay.set_cut(is_partitioned)


@contextmanager
def running_sites(east: Cluster, west: Cluster) -> Iterator[Sites]:
    """Found two clusters that have not been started, of any storage, and stop them after the block."""
    sites = Sites(east, west)
    with ExitStack() as stack:
        for site in (east, west):
            stack.callback(site.close)
            stack.callback(sites.relays[site].close)
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda site: site.bootstrap(), (east, west)))
        yield sites
