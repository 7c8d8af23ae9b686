"""Small cluster-wide settings: named maps under `core/config/`, cached until any of them is written."""

from typing import Any, Final

from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.codec import pack, unpack
from strongroom_storage.transaction import Transaction

_DEFAULTS: Final[dict[str, dict[str, Any]]] = {"audited-headers": {"x-correlation-id": {"hmac": False}}}
"""The content of a map that was never written.

A stored map replaces its default as a whole. A key that an operator deleted, with any release, therefore stays deleted.
"""


def _decode_map(name: str, packed: bytes | None) -> dict[str, Any]:
    return dict(_DEFAULTS.get(name, {}) if packed is None else unpack(packed))


class ClusterSettings:
    """Settings such as CORS, UI headers and audited headers."""

    def __init__(self, barrier: Barrier) -> None:
        """Create the store, which loads on first use."""
        self._barrier = barrier
        self._view = barrier.view("core/config/")
        self._generation = -1
        self._cache: dict[str, dict[str, Any]] = {}

    def read(self, name: str) -> dict[str, Any]:
        """Return the named map, or its default if it was never written. The caller must not modify it."""
        generation = self._barrier.generation("config")
        if generation != self._generation:
            self._cache, self._generation = {}, generation
        cached = self._cache.get(name)
        if cached is None:
            cached = self._cache[name] = _decode_map(name, self._view.get(name))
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
            old_map = _decode_map(name, tx.get(name))
            new_map = {old_key: old_value for old_key, old_value in old_map.items() if old_key.lower() != key.lower()}
            tx.put(name, pack(new_map if value is None else {**new_map, key: value}))
        await tx.commit()
