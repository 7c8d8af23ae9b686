"""A `Cluster` with KV at `kv/`, whose nodes send the root token by default."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from support.harness.clusters.cluster import SHAMIR, STATIC_SEAL, Cluster, Node, Reply


@dataclass
class KVNode(Node):
    cluster: KVCluster = field(kw_only=True, repr=False, compare=False)

    def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        token: str | None = None,
        headers: Mapping[str, str] | None = None,
        seconds: float = 30.0,
    ) -> Reply:
        return super().request(method, path, body, self.cluster.token if token is None else token, headers, seconds)

    def put(self, path: str, **fields: Any) -> None:
        self.cluster.root(self, "POST", f"kv/data/{path}", {"data": fields}, seconds=30)

    def get(self, path: str, token: str | None = None) -> dict[str, Any] | None:
        """Return the fields of a secret, or None if it does not exist."""
        reply = self.request("GET", f"kv/data/{path}", token=token)
        assert reply.status in {200, 404}, reply
        return reply.data["data"] if reply.status == 200 else None

    @property
    def is_sealed(self) -> bool:
        return self.request("GET", "sys/seal-status", token="").body["sealed"]


class KVCluster(Cluster):
    """With the default Shamir seal, a single key share unseals a node."""

    def __init__(self, folder: Path, count: int = 3, seal: str = SHAMIR, **options: Any) -> None:
        super().__init__(folder, count, seal, plan=(1, 1), **options)

    def create_node(self, *arguments: Any, **options: Any) -> KVNode:
        return KVNode(*arguments, **options, cluster=self)

    def bootstrap(self, stabilization: str = "0s") -> None:
        super().bootstrap(stabilization)
        self.root(self.leader(), "POST", "sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
        self.eventually(lambda: all(node.get("nothing") is None for node in self), "all nodes serve kv/")

    def eventually(self, condition: Callable[[], Any], what: str, seconds: float = 0.0) -> None:
        """Wait like `wait`, but treat a failed request or assertion as "not yet"."""

        def holds() -> bool:
            with suppress(OSError, AssertionError, KeyError):
                return bool(condition())
            return False

        self.wait(holds, what, seconds)


@contextmanager
def running_kv_cluster(folder: Path, count: int = 3, seal: str = SHAMIR, **options: Any) -> Iterator[KVCluster]:
    """Run a cluster of `count` unsealed voters."""
    cluster = KVCluster(folder, count, seal, **options)
    try:
        cluster.bootstrap()
        yield cluster
    finally:
        cluster.close()


def running_tls_cluster(folder: Path, **options: Any) -> AbstractContextManager[KVCluster]:
    """Run three nodes that auto-unseal, and have a second listener with TLS."""
    return running_kv_cluster(folder, seal=STATIC_SEAL, tls="optional", **options)
