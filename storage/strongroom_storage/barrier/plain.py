"""Records that are readable while sealed: the seal configuration and the keys that the seal has wrapped."""

from collections.abc import Mapping

from strongroom_storage.entry import FLAGS_PLAIN, encode_plain_key
from strongroom_storage.log import Operation


def build_plain_operations(records: Mapping[str, bytes | None]) -> list[Operation]:
    """Return the operations that write plaintext records; None deletes. Raises KeyInvalid for a disallowed path."""
    flags = bytes([FLAGS_PLAIN])
    return [(encode_plain_key(path), None if body is None else flags + body) for path, body in records.items()]
