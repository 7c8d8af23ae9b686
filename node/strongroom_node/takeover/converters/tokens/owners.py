"""The conversion outcome of each token, which determines the outcome of its children, leases and cubbyholes.

A token is *converted*, *obsolete* (dropped because no client can use it) or *omitted* (not convertible).
"""

from typing import NamedTuple

from strongroom_node.namespaces.names import parse_namespace_suffix
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.takeover.context import Conversion, SourceNamespace
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.records import Outcome, Record


class OwnerToken(NamedTuple):
    """The conversion outcome of a token of the source cluster.

    For a converted token, `key` is its new salted ID, and `log_index` that of its record.
    For any other token, `record` is its source record, if known.
    """

    outcome: Outcome
    key: str = ""
    record: Record | None = None
    log_index: int = 0


class OwnerIndex:
    """Finds tokens by their plaintext: converted tokens in the new store, and the others in an index on disk."""

    def __init__(self, conversion: Conversion) -> None:
        self._conversion = conversion
        self._record_keys = conversion.create_index()
        self._has_unreadable_token = False

    def add_unconverted(self, token: str, record: Record) -> None:
        """Index a token that is obsolete, omitted, or waiting for its parent. `token` is empty if it is unreadable."""
        if token:
            self._record_keys.put(token, record.key.encode(errors="surrogateescape"))
        else:
            self._has_unreadable_token = True

    def find(self, token: str, namespace: SourceNamespace) -> OwnerToken | None:
        """Return the token that owns a lease, cubbyhole or token in a namespace, or None if the source lacks it.

        Raises Omitted if neither that namespace nor an ancestor issued the token.
        """
        namespaces = self._conversion.namespaces
        issuing_namespace = namespaces.get(parse_namespace_suffix(token), namespaces[ROOT_ID])
        if not namespace.path.startswith(issuing_namespace.path):
            raise Omitted("it belongs to a token of an unrelated namespace")
        tokens = issuing_namespace.components.tokens
        key = tokens.compute_key(token)
        if log_index := tokens.view.get_modify_index("id/" + key):
            return OwnerToken(Outcome.CONVERTED, key, log_index=log_index)
        record_key = self._record_keys.get(token)
        record = None if record_key is None else namespace.store.get(record_key.decode(errors="surrogateescape"))
        if record is not None:
            return OwnerToken(record.outcome, record=record)
        return OwnerToken(Outcome.OMITTED) if self._has_unreadable_token else None
