"""`X-Vault-Index`: the index of a write, which a later read on any node can require. No I/O.

The value has Vault's format, base64 of `v1:<cluster id>:<index>:0:<checksum>`, because Vault's clients parse it.
The checksum is only a CRC-32: a forged index merely makes the forger's own read wait and fail.
"""

import base64
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Final
from zlib import crc32

from multidict import istr

from strongroom_node.sdk.errors import BadRequest, PreconditionFailed

INDEX_HEADER: Final = "X-Vault-Index"
_INDEX_KEY: Final = istr(INDEX_HEADER)  # an `istr` is not lowercased again for each lookup
INCONSISTENT_HEADER: Final = "X-Vault-Inconsistent"
_HEADER_CHARACTERS_MAX: Final = 512
_INDEX_DIGITS_MAX: Final = 19
_FIELD_COUNT: Final = 5


@dataclass(frozen=True, slots=True)
class RequiredIndex:
    """The index that a read requires. With `should_forward`, the read goes to the active node and does not wait."""

    index: int = 0
    should_forward: bool = False


class OtherClusterIndex(PreconditionFailed):
    """The header holds another cluster's index. This cluster has that write only if it replicates the other cluster."""

    def __init__(self, cluster_id: str, index: int) -> None:
        super().__init__(f"{INDEX_HEADER} was issued by another cluster")
        self.cluster_id, self.index = cluster_id, index


NO_REQUIRED_INDEX: Final = RequiredIndex()


@lru_cache(maxsize=1)
def format_index_header(cluster_id: str, index: int) -> str:
    """Return the header value for a write. Writes that were committed together share a value."""
    state = f"v1:{cluster_id}:{index}:0"
    return base64.b64encode(f"{state}:{crc32(state.encode()):08x}".encode()).decode()


def parse_required_index(headers: Mapping[str, str], get_cluster_id: Callable[[], str]) -> RequiredIndex:
    """Parse the consistency headers of a request.

    Raises BadRequest for a value that Strongroom did not issue, and OtherClusterIndex for one from another cluster.
    """
    value = headers.get(_INDEX_KEY)
    if value is None:
        return NO_REQUIRED_INDEX
    try:
        text = base64.b64decode(value[:_HEADER_CHARACTERS_MAX], validate=True).decode("ascii")
        state, _, checksum = text.rpartition(":")
        version, cluster, index, _, *_more = (*state.split(":"), "")
        is_well_formed = (
            version == "v1" and int(checksum, 16) == crc32(state.encode()) and text.count(":") == _FIELD_COUNT - 1
        )
    except ValueError as error:
        raise BadRequest(f"{INDEX_HEADER} is malformed or was not issued by this server") from error
    if not (is_well_formed and index.isdigit() and len(index) <= _INDEX_DIGITS_MAX):
        raise BadRequest(f"{INDEX_HEADER} is malformed or was not issued by this server")
    if cluster != get_cluster_id():
        raise OtherClusterIndex(cluster, int(index))
    return RequiredIndex(int(index), headers.get(INCONSISTENT_HEADER) == "forward-active-node")
