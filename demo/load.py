"""Writers that retry through failures, and record each acknowledged write with its time."""

import http.client
import itertools
import json
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field

from nodes import Node

WRITERS = 6
TIMEOUT_SECONDS = 5.0
RETRY_SECONDS_MAX = 30.0
PAUSE_SECONDS = 0.005


@dataclass
class Load:
    """Writers that use all nodes between `start` and `stop`. Each moves to the next node when a request fails."""

    nodes: list[Node]
    token: str
    acknowledged: dict[str, float] = field(default_factory=dict)  # monotonic time of the acknowledgement, by path
    retried: int = 0  # writes that failed and were retried
    _is_stopping: threading.Event = field(default_factory=threading.Event)
    _threads: list[threading.Thread] = field(default_factory=list)

    def start(self) -> None:
        """Start the writers."""
        self._threads = [threading.Thread(target=self._write, args=(number,)) for number in range(WRITERS)]
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        """Wait for the writes in flight, and stop the writers."""
        self._is_stopping.set()
        for thread in self._threads:
            thread.join()

    def longest_gap(self, since: float) -> float:
        """Return the longest time without an acknowledgement after `since`, in seconds."""
        moments = [since, *sorted(moment for moment in self.acknowledged.values() if moment > since)]
        return max((after - before for before, after in itertools.pairwise(moments)), default=float("inf"))

    def _write(self, writer: int) -> None:
        turn = writer
        for number in itertools.count():
            path = f"secret/data/load/{writer}-{number}"
            while not self._is_stopping.is_set():
                if self._is_acknowledged(self.nodes[turn % len(self.nodes)], path):
                    self.acknowledged[path] = time.monotonic()
                    break
                self.retried += 1
                turn += 1
                time.sleep(PAUSE_SECONDS)
            else:
                return
            time.sleep(PAUSE_SECONDS)

    def _is_acknowledged(self, node: Node, path: str) -> bool:
        body = json.dumps({"data": {"path": path}}).encode()
        status, _ = send_request(node, "POST", path, self.token, body)
        return status == 200


def list_missing(paths: Iterable[str], node: Node, token: str) -> list[str]:
    """List the secrets of `Load` that a node lacks. Retry while the node is unavailable."""
    missing = []
    deadline = time.monotonic() + RETRY_SECONDS_MAX
    for path in paths:
        status, raw = send_request(node, "GET", path, token)
        while status in {0, 503} and time.monotonic() < deadline:
            time.sleep(PAUSE_SECONDS)
            status, raw = send_request(node, "GET", path, token)
        if status != 200 or json.loads(raw)["data"]["data"] != {"path": path}:
            missing.append(path)
    return missing


def send_request(node: Node, method: str, path: str, token: str, body: bytes | None = None) -> tuple[int, bytes]:
    """Return the status and body of a response. The status is 0 if there was none."""
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=TIMEOUT_SECONDS)
    with suppress(OSError, http.client.HTTPException):
        connection.request(method, f"/v1/{path}", body, {"X-Vault-Token": token})
        response = connection.getresponse()
        result = response.status, response.read()
        connection.close()
        return result
    connection.close()
    return 0, b""
