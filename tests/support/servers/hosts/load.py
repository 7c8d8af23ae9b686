"""Clients that write and read secrets through a host's balancer, and retry as Vault's Go library does by default."""

import http.client
import itertools
import json
import ssl
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from support.servers.hosts.host import Host

RETRY_DELAYS_SECONDS = (1, 2)
"""The shortest delays of that library."""
TIMEOUT_SECONDS = 60
WRITE_INTERVAL_SECONDS = 0.1
CLIENT_COUNT = 4


class BalancerConnection(http.client.HTTPConnection):
    """Reads the CA file for each connection, and verifies a name that only the hosts can resolve."""

    def __init__(self, balancer: Host, ca_file: Path) -> None:
        super().__init__(balancer.address, 8200, TIMEOUT_SECONDS)
        self._name = balancer.name
        self._ca_file = ca_file

    def connect(self) -> None:
        super().connect()
        self.sock = ssl.create_default_context(cafile=self._ca_file).wrap_socket(self.sock, server_hostname=self._name)


class Load:
    """Records the acknowledged writes to the KV mount `load/`, and the requests that failed despite retries."""

    def __init__(self, balancer: Host, ca_file: Path, token: str) -> None:
        self.acknowledged_keys: list[str] = []
        self.failures: list[str] = []
        self.retries: Counter[str] = Counter()
        self._balancer = balancer
        self._ca_file = ca_file
        self._token = token
        self._is_stopped = threading.Event()

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(CLIENT_COUNT) as pool:
            clients = [pool.submit(self._run_client, number) for number in range(CLIENT_COUNT)]
            try:
                yield
            finally:
                self._is_stopped.set()
        for client in clients:
            client.result()

    def list_lost_keys(self) -> list[str]:
        with self._connect() as connection:
            return [key for key in self.acknowledged_keys if self._request(connection, "GET", key) != {"value": key}]

    @contextmanager
    def _connect(self) -> Iterator[BalancerConnection]:
        with self._balancer.entered_network(), closing(BalancerConnection(self._balancer, self._ca_file)) as connection:
            yield connection

    def _run_client(self, number: int) -> None:
        """Write and read back new keys. Every other client reconnects in between, and so may reach another node."""
        keys = (f"{number}-{index}" for index in itertools.count())
        with self._connect() as connection:
            while not self._is_stopped.wait(WRITE_INTERVAL_SECONDS):
                key = next(keys)
                if self._request(connection, "PUT", key, json.dumps({"value": key})) is None:
                    continue
                self.acknowledged_keys.append(key)
                if number % 2:
                    connection.close()
                self._request(connection, "GET", key)

    def _request(self, connection: BalancerConnection, method: str, key: str, body: str | None = None) -> dict | None:
        """Return the response's data, or record a failure."""
        errors = []
        for delay in (0, *RETRY_DELAYS_SECONDS):
            time.sleep(delay)
            try:
                connection.request(method, f"/v1/load/{key}", body, {"X-Vault-Token": self._token})
                response = connection.getresponse()
                content = response.read()
            except (OSError, http.client.HTTPException) as error:
                connection.close()
                errors.append(repr(error))
                if isinstance(error, ssl.SSLCertVerificationError):
                    break
                continue
            if response.status < 300:
                self.retries.update(errors)
                return json.loads(content)["data"] if content else {}
            errors.append(f"{response.status} {content}")
            if response.status < 500:
                break
        self.failures.append(f"{time.strftime('%X')} {method} {key}: {errors}")
        return None
