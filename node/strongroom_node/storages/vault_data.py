"""Keep a server from starting uninitialized on the directory of a Vault or OpenBao.

An `initialize` stanza or an init script would otherwise create an empty cluster at the old cluster's address.
"""

from pathlib import Path
from typing import Final

from strongroom_client.common.paths import path_exists
from strongroom_cluster.unused_directory import has_state
from strongroom_node.config.report import ConfigInvalid

_VAULT_FILES: Final = ("vault.db", "raft/raft.db", "core/_keyring")


def reject_vault_directory(directory: Path) -> None:
    """Raise ConfigInvalid if a directory has Vault's data and none of ours. Earlier releases initialized beside it."""
    # Only Vault's user may enter its directories.
    name = next((name for name in _VAULT_FILES if path_exists(directory / name, on_error=True)), None)
    if name is not None and not has_state(directory):
        raise ConfigInvalid(
            f"{directory} contains the data of Vault or OpenBao ({name}), which this server cannot use in place:"
            ' set `path` to an empty directory, and convert the data with "strongroom operator takeover"'
        )
