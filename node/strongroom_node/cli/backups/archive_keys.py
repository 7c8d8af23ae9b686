"""Counts the records of a snapshot by key prefix. Keys are plaintext, so no unseal key is needed."""

from importlib import import_module

from strongroom_node.cli.backups.archive import CorruptArchive


class KeyCounter:
    """Groups the keys that start with `prefix` by their first `depth` segments; depth 0 counts each key separately."""

    def __init__(self, depth: int, prefix: str) -> None:
        self.counts: dict[str, dict[str, int]] = {}
        self._depth = depth
        self._prefix = prefix
        # Loaded at run time, because the CLI imports no server code.
        self._stream_module = import_module("strongroom_cluster.snapshots.stream")
        self._reserved_prefix = import_module("strongroom_storage.entry").RESERVED_PREFIX
        self._parser = self._stream_module.SnapshotParser()

    def count_chunk(self, chunk: bytes) -> None:
        """Count the records in the next chunk of the snapshot data. Raises CorruptArchive."""
        try:
            records = self._parser.feed(chunk)
        except self._stream_module.SnapshotInvalid as error:
            raise CorruptArchive(f"-depth and -filter require a valid Strongroom snapshot: {error}") from error
        for key, record in records:
            name = key.decode("utf-8", "replace")
            if name.startswith(self._prefix) and not key.startswith(self._reserved_prefix):
                group = "/".join(name.split("/")[: self._depth or None])
                count = self.counts.setdefault(group, {"records": 0, "bytes": 0})
                count["records"] += 1
                count["bytes"] += len(key) + len(record)
