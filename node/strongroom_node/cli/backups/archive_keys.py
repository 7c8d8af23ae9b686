"""Counts the records of a snapshot by key prefix. Keys are plaintext, so no unseal key is needed."""

from strongroom_node.cli.backups.archive import CorruptArchive
lazy from strongroom_cluster.snapshots.stream import SnapshotInvalid, SnapshotParser
lazy from strongroom_storage.entry import RESERVED_PREFIX


class KeyCounter:
    """Groups the keys that start with `prefix` by their first `depth` segments; depth 0 counts each key separately."""

    def __init__(self, depth: int, prefix: str) -> None:
        self.counts: dict[str, dict[str, int]] = {}
        self._depth = depth
        self._prefix = prefix
        self._parser = SnapshotParser()

    def count_chunk(self, chunk: bytes) -> None:
        """Count the records in the next chunk of the snapshot data. Raises CorruptArchive."""
        try:
            records = self._parser.feed(chunk)
        except SnapshotInvalid as error:
            raise CorruptArchive(f"-depth and -filter require a valid Strongroom snapshot: {error}") from error
        for key, record in records:
            name = key.decode("utf-8", "replace")
            if name.startswith(self._prefix) and not key.startswith(RESERVED_PREFIX):
                group = "/".join(name.split("/")[: self._depth or None])
                count = self.counts.setdefault(group, {"records": 0, "bytes": 0})
                count["records"] += 1
                count["bytes"] += len(key) + len(record)
