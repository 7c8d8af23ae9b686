"""Writers that go on whatever happens, and what they were promised: every acknowledged write, and when."""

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
ANSWER_SECONDS_MAX = 30.0
PAUSE_SECONDS = 0.005


@dataclass
class Load:
    """Writers over all nodes, between `start` and `stop`; each takes the next node when one does not answer."""

    nodes: list[Node]
    token: str
    acknowledged: dict[str, float] = field(default_factory=dict)  # path to when, on the monotonic clock
    repeated: int = 0  # writes that were not answered, and were made again
    _is_ending: threading.Event = field(default_factory=threading.Event)
    _threads: list[threading.Thread] = field(default_factory=list)

    def start(self) -> None:
        """Let the writers go."""
        self._threads = [threading.Thread(target=self._write, args=(number,)) for number in range(WRITERS)]
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        """Let every write that is under way end."""
        self._is_ending.set()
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
            while not self._is_ending.is_set():
                if self._is_acknowledged(self.nodes[turn % len(self.nodes)], path):
                    self.acknowledged[path] = time.monotonic()
                    break
                self.repeated += 1
                turn += 1
                time.sleep(PAUSE_SECONDS)
            else:
                return
            time.sleep(PAUSE_SECONDS)

    def _is_acknowledged(self, node: Node, path: str) -> bool:
        body = json.dumps({"data": {"path": path}}).encode()
        status, _ = ask(node, "POST", path, self.token, body)
        return status == 200


def missing(paths: Iterable[str], node: Node, token: str) -> list[str]:
    """List the secrets of `Load` that a node lacks. Retry while the node is unavailable."""
    gone = []
    deadline = time.monotonic() + ANSWER_SECONDS_MAX
    for path in paths:
        status, raw = ask(node, "GET", path, token)
        while status in {0, 503} and time.monotonic() < deadline:
            time.sleep(PAUSE_SECONDS)
            status, raw = ask(node, "GET", path, token)
        if status != 200 or json.loads(raw)["data"]["data"] != {"path": path}:
            gone.append(path)
    return gone


def ask(node: Node, method: str, path: str, token: str, body: bytes | None = None) -> tuple[int, bytes]:
    """One request; the status is 0 where there was no answer."""
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=TIMEOUT_SECONDS)
    with suppress(OSError, http.client.HTTPException):
        connection.request(method, f"/v1/{path}", body, {"X-Vault-Token": token})
        answer = connection.getresponse()
        found = answer.status, answer.read()
        connection.close()
        return found
    connection.close()
    return 0, b""
