"""Clients of a load balancer whose demand does not fall when responses are slow. They do not retry."""

import http.client
import itertools
import json
import math
import select
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor

REQUESTS_PER_SECOND = 12
TIMEOUT_SECONDS = 10  # also the interval of each client, so that no request waits for the previous one


def prepare_requests(cluster):
    """Return a read, a small write, a write of 100 KiB and a login, and create what they need."""
    leader = cluster.leader()
    cluster.root(leader, "POST", "sys/mounts/kv", {"type": "kv"})
    cluster.root(leader, "POST", "kv/small", {"v": "x"})
    cluster.root(leader, "POST", "sys/auth/approle", {"type": "approle"})
    cluster.root(leader, "POST", "auth/approle/role/app", {"role_id": "app"})
    secret_id = cluster.root(leader, "POST", "auth/approle/role/app/secret-id").data["secret_id"]
    return [
        ("GET", "/v1/kv/small", None),
        ("POST", "/v1/kv/small", json.dumps({"v": "x"})),
        ("POST", "/v1/kv/large", json.dumps({"v": "x" * (100 << 10)})),
        ("POST", "/v1/auth/approle/login", json.dumps({"role_id": "app", "secret_id": secret_id})),
    ]


class FixedRateClients:
    """A context manager. Each client has an open connection from the start, and keeps it as long as it can."""

    def __init__(self, cluster, port):
        self._cluster = cluster
        self._requests = prepare_requests(cluster)
        context = cluster.create_tls_context()
        self._connections = [
            http.client.HTTPSConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS, context=context)
            for _ in range(REQUESTS_PER_SECOND * TIMEOUT_SECONDS)
        ]
        self._latencies = defaultdict(list)
        self._stopping = threading.Event()
        self._threads = ThreadPoolExecutor(len(self._connections))

    def __enter__(self):
        for connection in self._connections:
            self._cluster.wait(lambda c=connection: self._send(c, self._requests[0]), "a client is connected")
        self._started_at = time.monotonic()
        self._results = self._threads.map(self._run, itertools.count(), self._connections)
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self._threads.shutdown()
        for connection in self._connections:
            connection.close()
        list(self._results)

    @property
    def elapsed_seconds(self):
        return time.monotonic() - self._started_at

    def wait_for_latencies(self, second):
        """Return the sorted latencies of the requests that were due in that second. A failure's is infinite."""
        self._cluster.wait(lambda: len(self._latencies[second]) == REQUESTS_PER_SECOND, "the requests are complete")
        return sorted(self._latencies[second])

    def _run(self, first_number, connection):
        for number in itertools.count(first_number, len(self._connections)):
            if self._stopping.wait(number / REQUESTS_PER_SECOND - self.elapsed_seconds):
                return
            sent_at = time.monotonic()
            is_served = self._send(connection, self._requests[number % len(self._requests)])
            self._latencies[number // REQUESTS_PER_SECOND].append(time.monotonic() - sent_at if is_served else math.inf)

    def _send(self, connection, request):
        if connection.sock and select.select([connection.sock], [], [], 0)[0]:
            connection.close()  # a connection pool also notices that the server has closed an idle connection
        try:
            connection.request(*request, {"X-Vault-Token": self._cluster.token})
            with connection.getresponse() as response:
                response.read()
                return response.status in {200, 204}
        except OSError, http.client.HTTPException:
            connection.close()
            return False
