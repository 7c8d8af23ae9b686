"""Clients that write, read, revoke and encrypt over TLS, and record what they see.

Half of them keep a connection open through the load balancer, and a quarter open one for each request. The others are
readers that stay with one node each, because a health check would hide that node's stale reads.
"""

import base64
import itertools
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Any

from drills.history import Operation, Outcome
from drills.load import MOUNT, REJECTION_STATUSES, UNKNOWN_WORDS, parse_read
from drills.robustness.endpoints import Endpoint, KeepAliveEndpoint
from drills.robustness.model import Fact, Observation, Record, Span
from drills.robustness.observer import POLL_INTERVAL_SECONDS, Observer
from drills.robustness.site import ID_HEADER, Site
from support.harness.clusters.cluster import Node, NoResponse, Reply

REGISTERS = 3
WRITE_INTERVAL_SECONDS = 0.25  # five clients write, and the model's limit of a store assumes their rate
READ_INTERVAL_SECONDS = 0.3
REQUEST_TIMEOUT_SECONDS = 7.0  # a node without a leader responds after five seconds
WRITES_PER_STEP = 8
ATTEMPTS_WITHOUT_QUORUM = 2
RECENT_FACTS = 12
DENY_POLICY = "no-payroll"
TRANSIT_KEY = "orders"
PAYROLL = f"{MOUNT}/data/payroll"
NO_RESPONSE = Reply(0, {}, b"")
ABSENT_STATUSES = {"secret": 404, "token": 403, "ciphertext": 400, "login": 400}
ROLE = "auth/approle/role/app"

Credential = tuple[Fact, tuple[str, str, Any]]
"""A fact, and the request that revokes it."""


class Traffic:
    """Runs each client in a thread, between `start` and `close`. `sentinels` are the facts that are tested most."""

    def __init__(self, site: Site, seed: int) -> None:
        self.seed = seed
        self.record = Record()
        self.sentinels: list[Fact] = []
        self.latest_successes: dict[str, Span] = {}
        """By client of the load balancer."""
        self.is_paused = False
        self.observer = Observer(site)
        self._site = site
        self._rng = random.Random(seed)
        self._numbers = itertools.count(1)
        self._probes: dict[str, tuple] = {}  # by fact: the request that tests it
        self._kept: list[KeepAliveEndpoint] = []
        self._direct = {node.name: KeepAliveEndpoint.create(node.name, node) for node in site.machines}
        self._clients: list[tuple[Future, threading.Lock]] = []
        self._threads = ThreadPoolExecutor(32)
        self._stopping = threading.Event()

    def start(self) -> None:
        self._configure()
        site = self._site
        changes = itertools.cycle((self._create_secret, self._encrypt, self._create_token, self._create_revoked_token))
        self._start_balanced_client("creator", lambda _front: next(changes)(), site.front, WRITE_INTERVAL_SECONDS)
        for name, request, interval_seconds in (
            ("writer", self.write_register, WRITE_INTERVAL_SECONDS),
            ("reader", self._read, READ_INTERVAL_SECONDS),
        ):
            self._start_balanced_client(name, request, site.front, interval_seconds)
            for number, _ in enumerate(site):
                endpoint = KeepAliveEndpoint.create(f"keep-alive {name} {number}", site.front.target)
                self._kept.append(endpoint)
                self._start_balanced_client(endpoint.name, request, endpoint, interval_seconds)
        for node in site.machines:
            self._start_client(partial(self._read_directly, node), READ_INTERVAL_SECONDS)
        self._start_client(self.observer.poll, POLL_INTERVAL_SECONDS)

    def close(self) -> None:
        self._stopping.set()
        self._threads.shutdown()
        for endpoint in (*self._kept, *self._direct.values()):
            endpoint.close()
        for future, _ in self._clients:
            future.result()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Wait for the requests in flight, and send no others during the block."""
        self.is_paused = True
        for name in self._site.outages:
            self._direct[name].abort()  # its read would take five seconds to fail
        with ExitStack() as locks:
            for _, lock in self._clients:
                locks.enter_context(lock)
            yield
        self.is_paused = False

    def spread_connections(self) -> None:
        """Give each node a writer and a reader with an open connection, so that every fault hits both."""
        site = self._site

        def reconnect_evenly() -> bool:
            for endpoint in self._kept:
                endpoint.close()
            site.wait(lambda: site.balancer.count_connections() == [0] * 3, "no node has a connection")
            for endpoint in self._kept:
                endpoint.connect(REQUEST_TIMEOUT_SECONDS)  # to each node in turn, unless one has only just returned
            return site.balancer.count_connections() == [2] * 3

        site.wait_until_balanced()
        with self.paused():
            site.wait(reconnect_evenly, "each node has two connections")

    def wait_until_served(self, after_seconds: float = 0.0) -> None:
        """Wait for new writes, and until each client of the load balancer is served at least `after_seconds` from now."""
        since = time.monotonic()
        offset = len(self.record.operations)

        def is_served() -> bool:
            writes = [o for o in self.record.operations[offset:] if o.is_write and o.outcome is Outcome.DONE]
            has_writes = sum(write.started_at > since for write in writes) >= WRITES_PER_STEP
            return has_writes and all(s.started_at > since + after_seconds for s in self.latest_successes.values())

        self._site.wait(is_served, "all clients are served")

    def attempt_writes(self) -> None:
        """Write to the nodes that are left without a quorum. The load balancer may no longer use them."""
        endpoints = [self._site.endpoints[node.name] for node in self._site.available]
        list(self._threads.map(self.write_register, endpoints * ATTEMPTS_WITHOUT_QUORUM))

    def send(self, endpoint: Endpoint, method: str, path: str, body: Any = None, token: str = "") -> tuple[Reply, Span]:
        request_id = f"request-{next(self._numbers)}"
        started_at = time.monotonic()
        reply = NO_RESPONSE
        with suppress(NoResponse):
            headers = {ID_HEADER: request_id}
            reply = endpoint.request(method, path, body, token or self._site.token, headers, REQUEST_TIMEOUT_SECONDS)
        if reply.status in {200, 204}:
            self.record.acknowledged_ids.append(request_id)
        return reply, Span(started_at, time.monotonic())

    def write_register(self, endpoint: Endpoint, key: str = "") -> bool:
        """Return whether the write was acknowledged."""
        key = key or self._rng.choice(self.list_registers())
        value = next(self._numbers)
        reply, span = self.send(endpoint, "POST", f"{MOUNT}/data/{key}", {"data": {"v": value}})
        operation = Operation(key, True, endpoint.name, span.started_at, span.ended_at, value=value)
        if reply.status == 200:
            operation.outcome = Outcome.DONE
            operation.version = reply.data["version"]
            if header := reply.headers.get("X-Vault-Index"):
                self.record.commits.append((int(base64.b64decode(header).split(b":")[2]), span.started_at))
        elif reply.status in REJECTION_STATUSES or (reply.status == 503 and UNKNOWN_WORDS not in reply.errors):
            operation.outcome = Outcome.REJECTED
        self.record.operations.append(operation)
        return reply.status == 200

    def read_register(self, endpoint: Endpoint, key: str) -> tuple[int, int] | None:
        """Return the version and value, or None after an error."""
        reply, span = self.send(endpoint, "GET", f"{MOUNT}/data/{key}")
        if reply.status not in {200, 404}:
            return None
        version, value = parse_read(reply.body) if reply.status == 200 else (0, 0)
        if key in self.list_registers():
            read = Operation(key, False, endpoint.name, span.started_at, span.ended_at, Outcome.DONE, value, version)
            self.record.operations.append(read)
        return version, value

    def list_registers(self) -> list[str]:
        return [f"epoch{len(self.record.rewinds)}-{number}" for number in range(REGISTERS)]

    def observe(self, endpoint: Endpoint, fact: Fact) -> bool:
        """Test a fact, and return whether the response was conclusive."""
        reply, span = self.send(endpoint, *self._probes[fact.name])
        return self._record_observation(fact, reply, endpoint.name, span)

    def observe_backup(self, node: Node, fact: Fact, span: Span) -> bool:
        """Test a fact on a node outside the cluster, whose data was read from the cluster during `span`."""
        probe = self._probes[fact.name]
        reply = node.request(*probe) if fact.kind == "token" else node.request(*probe, token=self._site.token)
        return self._record_observation(fact, reply, node.name, span)

    def create_credentials(self) -> list[Credential]:
        """Create a token, a secret ID and a user."""
        site = self._site
        token = site.wait(self._create_token, "a token is created")
        name = f"user-{next(self._numbers)}"
        started_at = time.monotonic()
        secret_id = {"secret_id": site.call("POST", f"{ROLE}/secret-id", {}).data["secret_id"]}
        site.call("POST", f"auth/userpass/users/{name}", {"password": name})
        span = Span(started_at, time.monotonic())
        approle = self._add_fact(
            "login", f"{name}-secret-id", span, "POST", "auth/approle/login", secret_id | {"role_id": "app"}
        )
        user = self._add_fact("login", name, span, "POST", f"auth/userpass/login/{name}", {"password": name})
        return [
            (token, ("POST", "auth/token/revoke", {"token": self._probes[token.name][-1]})),
            (approle, ("POST", f"{ROLE}/secret-id/destroy", secret_id)),
            (user, ("DELETE", f"auth/userpass/users/{name}", None)),
        ]

    def revoke_credentials(self, credentials: list[Credential]) -> None:
        """Revoke credentials, which are then tested on every node before each action and after each round."""
        for fact, request in credentials:
            if fact.revocation is None:
                self._site.wait(partial(self.observe, self._site.front, fact), f"{fact.name} is tested")
                fact.revocation = Span(started_at := time.monotonic())
                self._site.call(*request)
                fact.revocation = Span(started_at, time.monotonic())
                self.sentinels.append(fact)

    def _record_observation(self, fact: Fact, reply: Reply, node_name: str, span: Span) -> bool:
        if reply.status not in {200, ABSENT_STATUSES[fact.kind]}:
            return False
        holds = reply.status == 200 and (
            fact.kind in {"token", "login"} or f'"{_encode(fact.name)}"' in reply.raw.decode()
        )
        self.record.observations.append(Observation(fact, holds, node_name, span))
        return True

    def _configure(self) -> None:
        site = self._site
        site.call("POST", f"sys/config/auditing/request-headers/{ID_HEADER}", {"hmac": False})
        site.mount(MOUNT, {"type": "kv", "options": {"version": "2"}})
        site.mount("transit", {"type": "transit"})
        for kind in ("approle", "userpass"):
            site.mount(kind, {"type": kind}, table="sys/auth")
            site.call("POST", f"sys/auth/{kind}/tune", {"user_lockout_config": {"lockout_disable": True}})
        site.call("POST", ROLE, {"role_id": "app"})
        site.call("POST", PAYROLL, {"data": {"v": 0}})
        for name, capability in (("payroll", "read"), (DENY_POLICY, "deny")):
            site.call(
                "PUT", f"sys/policy/{name}", {"policy": f'path "{PAYROLL}" {{ capabilities = ["{capability}"] }}'}
            )
        denied = site.wait(partial(self._create_token, DENY_POLICY), "a token is created")
        denied.revocation = denied.creation  # it never has access
        creators = (self._create_secret, self._encrypt, self._create_token, self._create_revoked_token)
        self.sentinels = [denied, *(site.wait(create, "a sentinel is created") for create in creators)]
        site.wait(partial(self.write_register, site.front), "a register is written")  # the first fault may read it

    def _start_balanced_client(
        self, name: str, request: Callable[[Endpoint], object], endpoint: Endpoint, interval_seconds: float
    ) -> None:
        """Start a client whose waits the model limits. `request` returns a true value if it was served."""

        def run_request() -> None:
            started_at = time.monotonic()
            if request(endpoint):
                self.latest_successes[name] = Span(started_at, time.monotonic())

        self.latest_successes[name] = Span(0, 0)
        self._start_client(run_request, interval_seconds)

    def _start_client(self, client: Callable[[], object], interval_seconds: float) -> None:
        lock = threading.Lock()
        self._clients.append((self._threads.submit(self._repeat, client, interval_seconds, lock), lock))

    def _repeat(self, client: Callable[[], object], interval_seconds: float, lock: threading.Lock) -> None:
        while not self._stopping.wait(interval_seconds):
            with lock:
                if not self.is_paused:
                    client()

    def _read_directly(self, node: Node) -> None:
        if self._site.has_clients(node):
            self._read(self._direct[node.name])

    def _read(self, endpoint: Endpoint) -> bool:
        if self._rng.random() < 0.5:
            return self.read_register(endpoint, self._rng.choice(self.list_registers())) is not None
        return self.observe(endpoint, self._rng.choice(self.sentinels + self.record.facts[-RECENT_FACTS:]))

    def _add_fact(self, kind: str, name: str, span: Span, *probe: object) -> Fact:
        self._probes[name] = probe
        fact = Fact(kind, name, span)
        self.record.facts.append(fact)
        return fact

    def _create_secret(self) -> Fact | None:
        name = f"secret-{next(self._numbers)}"
        path = f"{MOUNT}/data/{name}"
        reply, span = self.send(self._site.front, "POST", path, {"data": {"v": _encode(name)}})
        return self._add_fact("secret", name, span, "GET", path) if reply.status == 200 else None

    def _encrypt(self) -> Fact | None:
        name = f"plaintext-{next(self._numbers)}"
        body = {"plaintext": _encode(name)}
        reply, span = self.send(self._site.front, "POST", f"transit/encrypt/{TRANSIT_KEY}", body)
        if reply.status != 200:
            return None
        body = {"ciphertext": reply.data["ciphertext"]}
        return self._add_fact("ciphertext", name, span, "POST", f"transit/decrypt/{TRANSIT_KEY}", body)

    def _create_token(self, *policies: str) -> Fact | None:
        reply, span = self.send(self._site.front, "POST", "auth/token/create", {"policies": ["payroll", *policies]})
        if reply.status != 200:
            return None
        name = "-".join(("token", *policies, str(next(self._numbers))))
        return self._add_fact("token", name, span, "GET", PAYROLL, None, reply.body["auth"]["client_token"])

    def _create_revoked_token(self) -> Fact | None:
        if (fact := self._create_token()) is None:
            return None
        self.observe(self._site.front, fact)  # a node caches the token
        fact.revocation = Span(time.monotonic())
        reply, span = self.send(self._site.front, "POST", "auth/token/revoke", {"token": self._probes[fact.name][-1]})
        if reply.status != 204:
            return None
        fact.revocation = span
        return fact


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
