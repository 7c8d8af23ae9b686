"""Small cluster-wide settings: named maps under `core/config/`, cached until any of them is written."""

from typing import Any

from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.codec import pack, unpack
from strongroom_storage.transaction import Transaction


class ClusterSettings:
    """Settings such as CORS, UI headers and audited headers."""

    def __init__(self, barrier: Barrier) -> None:
        """Create the store, which loads on first use."""
        self._barrier = barrier
        self._view = barrier.view("core/config/")
        self._generation = -1
        self._cache: dict[str, dict[str, Any]] = {}

    def read(self, name: str) -> dict[str, Any]:
        """Return the named map, which is empty if it was never written. The caller must not modify it."""
        generation = self._barrier.generation("config")
        if generation != self._generation:
            self._cache, self._generation = {}, generation
        cached = self._cache.get(name)
        if cached is None:
            value = self._view.get(name)
            cached = self._cache[name] = {} if value is None else dict(unpack(value))
        return cached

    def cluster_id(self) -> str:
        """Return the cluster ID, or "" before there is one. Raises BarrierSealed."""
        return str(self.read("cluster").get("id", ""))

    async def write(self, name: str, value: dict[str, Any]) -> None:
        """Replace the named map."""
        with self._view.transaction() as tx:
            self.put_in_transaction(tx, name, value)
        await tx.commit()

    def put_in_transaction(self, tx: Transaction, name: str, value: dict[str, Any]) -> None:
        """Replace the named map in the caller's transaction."""
        tx.for_view(self._view).put(name, pack(value))

    async def set(self, name: str, key: str, value: Any) -> None:
        """Set one key of the named map, matching existing keys case-insensitively. None deletes the key."""
        with self._view.transaction() as tx:
            packed = tx.get(name)
            old_map: dict[str, Any] = {} if packed is None else dict(unpack(packed))
            new_map = {old_key: old_value for old_key, old_value in old_map.items() if old_key.lower() != key.lower()}
            tx.put(name, pack(new_map if value is None else {**new_map, key: value}))
        await tx.commit()
