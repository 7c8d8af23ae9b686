"""A load under which the stored data stays constant: everything that it creates is deleted or expires in a minute."""

import itertools
import time
from typing import Any, Final

from benchmarks.macro.peers import TIMEOUT_SECONDS, Peer

RATE: Final = 16.0
"""Requests per second."""

_PKI: Final = "churn-pki"
_APPROLE: Final = "auth/churn-approle"


class Churn:
    """Creates policies, tokens, secrets, certificates, mounts and namespaces, uses them on every node, deletes them."""

    def __init__(self, peer: Peer) -> None:
        """Create the mounts that stay."""
        self._peer = peer
        self._numbers = itertools.count()
        self._rate = RATE
        self._next_request_at = 0.0
        self._latencies_us: list[int] = []
        self._failure_count = 0
        peer.request("POST", f"sys/mounts/{_PKI}", {"type": "pki"})
        peer.request("POST", f"{_PKI}/root/generate/internal", {"common_name": "churn", "key_type": "ec"})
        role = {"allow_any_name": True, "key_type": "ec", "no_store": True, "ttl": "30s"}
        peer.request("POST", f"{_PKI}/roles/any", role)
        peer.request("POST", f"sys/{_APPROLE}", {"type": "approle"})
        peer.request("POST", f"{_APPROLE}/role/app", {"token_ttl": "30s", "secret_id_num_uses": 1})
        self._role_id = peer.request("GET", f"{_APPROLE}/role/app/role-id")["data"]["role_id"]

    def run(self, rate: float, seconds: float) -> dict[str, Any]:
        """Send requests for about this long, and return the same figures as the load generator."""
        self._rate = rate
        self._latencies_us = []
        self._failure_count = 0
        cpu_seconds = self._peer.cpu_seconds()
        self._next_request_at = time.monotonic()
        deadline = self._next_request_at + seconds
        while time.monotonic() < deadline:
            self._run_round(f"churn{next(self._numbers)}")
        latencies = sorted(self._latencies_us)
        return {
            "requests": len(latencies),
            "bad": {"failed": self._failure_count},
            "cpu_seconds": self._peer.cpu_seconds() - cpu_seconds,
            "latency_us": {f"p{rank}": latencies[len(latencies) * rank // 100] for rank in (50, 99)},
        }

    def _run_round(self, name: str) -> None:
        secret = f"{name}/{name}/secret"
        rules = "".join(f'path "{name}/{end}" {{ capabilities = ["read"] }}\n' for end in ("*", *range(20)))
        self._send("POST", f"sys/policies/acl/{name}", {"policy": rules})
        self._send("POST", f"sys/namespaces/{name}", {})
        self._send("POST", f"{name}/sys/mounts/{name}", {"type": "kv"})
        self._send("POST", secret, {"value": "x" * 1024})
        token = self._send("POST", "auth/token/create", {"policies": [name], "ttl": "30s"})["auth"]["client_token"]
        secret_id = self._send("POST", f"{_APPROLE}/role/app/secret-id", {})["data"]["secret_id"]
        login = self._send("POST", f"{_APPROLE}/login", {"role_id": self._role_id, "secret_id": secret_id})
        for node in self._peer.cluster:
            self._send("GET", secret, token=token, node=node)
            self._send("GET", "auth/token/lookup-self", token=login["auth"]["client_token"], node=node)
        self._send("POST", f"{_PKI}/issue/any", {"common_name": f"{name}.example.com"})
        self._send("DELETE", f"sys/namespaces/{name}")
        self._send("DELETE", f"sys/trash/namespaces/{name}")
        self._send("DELETE", f"sys/policies/acl/{name}")

    def _send(self, method: str, path: str, body: object = None, *, token: str = "", node: Any = None) -> Any:
        cluster = self._peer.cluster
        node = node or next(iter(cluster))
        time.sleep(max(0.0, self._next_request_at - time.monotonic()))
        self._next_request_at += 1 / self._rate
        started_at = time.monotonic()
        response = node.request(method, path, body, token or cluster.token, seconds=TIMEOUT_SECONDS)
        self._latencies_us.append(round((time.monotonic() - started_at) * 1e6))
        self._failure_count += response.status >= 400
        return response.body
