"""The base class of built-in engines that cache more than their records."""

from strongroom_node.sdk.engine import Engine


class CachingEngine(Engine):
    """An engine with small caches of its own, outside any `CacheBudget`."""

    def sweep_caches(self) -> None:
        """Evict the entries that may be unused or derived from deleted records. Each sweep of the caches calls this."""
