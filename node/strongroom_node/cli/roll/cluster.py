"""The requests of a rolling restart, which must work while any one node is down."""

import json
import re
import secrets
import time
from collections.abc import Collection, Iterator
from contextlib import suppress
from email.utils import parsedate_to_datetime
from typing import Final, NamedTuple

from strongroom_client.errors import APIError, ClientError
from strongroom_client.response import Response
from strongroom_client.settings import redact_address
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.drill.addresses import find_reachable_standbys
from strongroom_node.cli.problem_lookup import limit_to_one_attempt
from strongroom_node.cli.roll.members import Member, Members, RollFailed, parse_members
from strongroom_node.cli.roll.plan import find_own_address
from strongroom_node.problems.declared import nodes

REQUEST_TIMEOUT_SECONDS: Final = 5.0
"""Long enough for an election. A request that reached a host during its reboot is repeated."""

DISCOVERY_ROUNDS: Final = 10
"""Requests per node that show which nodes a load balancer uses. A random choice misses one in 20,000."""

LOCK_PATH: Final = "sys/roll-lock"

_REQUIRED_CAPABILITIES: Final = {
    "sys/ha-status": ["read"],
    "sys/step-down": ["update", "sudo"],
    LOCK_PATH: ["read", "update", "delete", "sudo"],
    "sys/metrics": ["read"],
    "sys/host-info": ["read"],
}
POLICY: Final = "\n".join(
    f'path "{path}" {{\n  capabilities = {json.dumps(capabilities)}\n}}'
    for path, capabilities in (_REQUIRED_CAPABILITIES | {"sys/problems": ["read"]}).items()
)

_START_TIME: Final = re.compile(rb"^process_start_time_seconds (\S+)$", re.MULTILINE)


class Uptime(NamedTuple):
    """The age of a node's process, and the monotonic time before the request for it."""

    seconds: float
    requested_at: float
    is_ambiguous: bool
    """Whether the process may be that of another node with the same hostname."""


def check_capabilities(client: SyncClient) -> None:
    """Reject a token with which the roll could start, but not complete. Raises RollFailed."""
    try:
        granted = client.call("POST", "sys/capabilities-self", {"paths": list(_REQUIRED_CAPABILITIES)}).data()
    except ClientError:  # only the default policy allows this request
        return
    for path, capabilities in _REQUIRED_CAPABILITIES.items():
        if "root" not in granted[path] and not set(capabilities).issubset(granted[path]):
            raise RollFailed(f"The token cannot use {path}. It needs this policy:\n\n{POLICY}")


class ClusterClient:
    """Uses the configured address, and after a failure those of the nodes that are reachable from here."""

    def __init__(self, client: SyncClient, members: Members, ignored_blockers: Collection[str] = ()) -> None:
        client = limit_to_one_attempt(client, REQUEST_TIMEOUT_SECONDS)
        addresses = {name: find_own_address(member, members) for name, member in members.items()}
        reachable = find_reachable_standbys(client, "", addresses)
        self._node_clients = {
            name: client.with_settings(address=address) for name, address in addresses.items() if address in reachable
        }
        self._clients = [client, *self._node_clients.values()]
        self.address = redact_address(client.settings.address)
        self._configured_client = client
        self._ignored_blockers = ignored_blockers
        self._balanced_nodes: set[str] = set()
        self._lock_id = secrets.token_hex(16)
        self._may_hold_lock = False

    def read_members(self) -> Members:
        """Read the members from the active node. Raises ClientError or RollFailed."""
        try:
            return parse_members(_call(self._clients[0], "GET", "sys/ha-status").data(), self._ignored_blockers)
        except ClientError:
            self._clients.append(self._clients.pop(0))
            raise

    def discover_balanced_nodes(self, members: Members) -> None:
        """Record the nodes that respond at the configured address. Call this before the first restart.

        An address that leads to only one node may follow the leadership or be sticky, and need not return to that node.
        """
        node_ids: set[str] = set()
        for node_id in self._iter_responders(members, DISCOVERY_ROUNDS):
            node_ids.add(node_id)
            if node_ids == members.keys():
                break
        self._balanced_nodes = node_ids if len(node_ids) > 1 else set()

    def check_address(self) -> None:
        """Raise ClientError unless the configured address works. The other requests would hide its failure."""
        _call(self._configured_client, "GET", "sys/ha-status")

    def find_failing_address(self, former_id: str, member: Member, members: Members) -> str:
        """Return an address that worked at the start, but at which a restarted node does not respond, or ""."""
        try:
            self.check_address()
        except ClientError:
            return self.address
        responders = self._iter_responders(members, rounds=2)
        if former_id in self._balanced_nodes and member.node_id not in responders:
            return self.address
        if former_id in self._node_clients and not self._find_node_client(member, members):
            return find_own_address(member, members)
        return ""

    def _iter_responders(self, members: Members, rounds: int) -> Iterator[str]:
        """Yield the ID of the node that sent each response at the configured address."""
        failures = 0
        for _ in range(rounds * len(members)):
            try:
                info = _call(self._configured_client, "GET", "sys/host-info").data()
            except ClientError:
                failures += 1
                if failures == len(members):  # each may have taken the whole timeout
                    return
            else:
                yield info["node_id"]

    def acquire_lock(self, ttl_seconds: float) -> None:
        """Acquire or renew the cluster's lock. Raises ClientError, or RollFailed if another command holds it."""
        self._may_hold_lock = True  # a request that fails may still be committed
        try:
            _call(self._clients[0], "POST", LOCK_PATH, {"id": self._lock_id, "ttl": round(ttl_seconds)})
        except ClientError as error:
            if isinstance(error, APIError) and error.status == 400:
                raise RollFailed(f"Cannot lock the cluster: {' '.join(error.errors)}.") from None
            self._clients.append(self._clients.pop(0))
            raise

    def release_lock(self) -> bool:
        """Release this command's lock, if any. Return False if the attempt fails."""
        if not self._may_hold_lock:
            return True
        self._may_hold_lock = False
        for client in [*self._clients, self._clients[0]]:  # a load balancer may choose the stopped node once
            with suppress(ClientError):
                client.call("DELETE", LOCK_PATH, query={"id": self._lock_id})
                return True
        return False

    def step_down(self) -> None:
        """Make the active node step down. Raises ClientError or RollFailed."""
        _call(self._clients[0], "PUT", "sys/step-down")

    def is_sealed(self, node_id: str) -> bool:
        """Return whether a node is known to run sealed: from its own status, or else from the active node's probe."""
        with suppress(ClientError):
            if client := self._node_clients.get(node_id):
                return bool(client.with_token("").call("GET", "sys/seal-status").data().get("sealed"))
            problems = self._clients[0].call("GET", "sys/problems").data().get("problems", ())
            return any((each["code"], each["node"]) == (nodes.NODE_SEALED.code, node_id) for each in problems)
        return False

    def read_uptimes(self, member: Member, members: Members) -> list[Uptime]:
        """Return the uptime of a node. A load balancer may add those of other nodes with the same hostname.

        The start time and the current time are from the node's own clock, and a step of that clock moves both.
        """
        own_client = self._find_node_client(member, members)
        client = own_client or self._clients[0]
        is_ambiguous = not own_client and sum(each.hostname == member.hostname for each in members.values()) > 1
        uptimes = []
        # A load balancer chooses a node for each connection. With round robin, only a whole round reaches every node.
        for _ in range(1 if own_client else len(members)):
            with suppress(ClientError, ValueError), client.keep_alive():
                if own_client or _read_hostname(client) == member.hostname:
                    requested_at = time.monotonic()
                    response = _call(client, "GET", "sys/metrics", format="prometheus")
                    if not own_client and _read_hostname(client) != member.hostname:
                        continue  # the node closed the connection, so the metrics may be another node's
                    if match := _START_TIME.search(response.body):
                        node_time = parsedate_to_datetime(response.get_header("Date")).timestamp()
                        uptimes.append(Uptime(node_time - float(match[1]), requested_at, is_ambiguous))
        return uptimes

    def _find_node_client(self, member: Member, members: Members) -> SyncClient | None:
        """Probe the node's address again: it may have changed, or the node may have been down at first."""
        client = self._clients[0]
        addresses = find_reachable_standbys(client, "", {member.node_id: find_own_address(member, members)})
        return client.with_settings(address=addresses[0]) if addresses else None


def _read_hostname(client: SyncClient) -> str:
    return str(_call(client, "GET", "sys/host-info").data()["host"]["hostname"])


def _call(client: SyncClient, method: str, path: str, body: object = None, **query: str) -> Response:
    try:
        return client.call(method, path, body, query=query)
    except APIError as error:
        if error.status == 403:
            raise RollFailed(f"The token has expired, or may not use {path}.") from None
        raise
