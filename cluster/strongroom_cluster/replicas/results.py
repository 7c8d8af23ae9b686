"""The stored result of the last check, which survives a failover."""

from typing import Final

from msgspec import Struct, msgpack

from strongroom_cluster.replicas.decision import ReplicaState
from strongroom_storage.backend import Backend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import INDEX
from strongroom_storage.errors import FrameInvalid, StoreCorrupt

RESULT_KEY: Final = "core/raft/verify/result"


class ReplicaResult(Struct, frozen=True, kw_only=True):
    """One node's result. Times are Unix seconds, or 0 for never."""

    state: ReplicaState = ReplicaState.UNREACHABLE
    record_count: int = 0
    unreadable_count: int = 0
    verified_at: float = 0.0
    repaired_at: float = 0.0
    error: str = ""
    repaired: str = ""
    """The problems that the node has repaired by itself since the previous check."""


class ClusterCheckResult(Struct, frozen=True, kw_only=True):
    """The results of all nodes, by ID. `index` is 0 before the first check."""

    index: int = 0
    time: float = 0.0
    nodes: dict[str, ReplicaResult] = {}
    unreadable_keys: list[bytes] = []
    """The records that the active node could not decrypt. A scan decrypts nothing, and would not find them again."""


def read_result(barrier: Barrier) -> ClusterCheckResult:
    """Return the last result. A corrupt one counts as none, so that it does not prevent the next check."""
    try:
        return barrier.root_view.get_cached(RESULT_KEY, _decode_result) or ClusterCheckResult()
    except FrameInvalid:
        return ClusterCheckResult()


def read_result_index(backend: Backend) -> int:
    """Return the index of the entry that stored the last result, or 0. This decrypts nothing, and never raises."""
    try:
        return int.from_bytes((backend.get(RESULT_KEY.encode()) or b"")[: INDEX.size])
    except StoreCorrupt:
        return 0


async def store_result(barrier: Barrier, result: ClusterCheckResult) -> None:
    """Store a result. Call on the active node."""
    with barrier.view(RESULT_KEY.removesuffix("result")).transaction() as tx:
        tx.put("result", msgpack.encode(result))
    await tx.commit()


def _decode_result(packed: bytes) -> ClusterCheckResult:
    return msgpack.decode(packed, type=ClusterCheckResult)
