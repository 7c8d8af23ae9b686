"""Explain the "unsupported path" of a request that needs snapshots: the storage has none, or a namespace is set."""

from contextlib import suppress
from typing import Final

from strongroom_client.errors import ClientError
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed

_HINTS_BY_STORAGE: Final = {
    "file": (
        'This server has "file" storage, which has no snapshots and no scheduled backups. To back it up, stop the'
        ' server and copy its storage directory. To get both, move it to "raft" storage, which also works on a single'
        ' node: "{program} operator migrate -help"'
    ),
    "inmem": 'This server keeps its data only in memory, and has no backups. They need "raft" or a database storage.',
}


def explain_unsupported_snapshots(context: Context) -> str:
    """Return what to do instead, or "" if the error has another cause."""
    if context.create_client(use_token=False).settings.namespace.strip("/") not in {"", "root"}:
        return "\nBackups belong to the root namespace. Unset -namespace or VAULT_NAMESPACE."
    with suppress(ClientError, CommandFailed):
        status = context.create_client(use_token=False).call("GET", "sys/seal-status", is_wrapped=False).data()
        if hint := _HINTS_BY_STORAGE.get(status.get("storage_type", "")):
            return "\n" + hint.format(program=context.program)
    return ""
