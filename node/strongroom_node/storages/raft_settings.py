"""Conversion of the `storage "raft"` configuration to the cluster layer's settings."""

from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from strongroom_client.common.paths import path_exists
from strongroom_client.common.pem_files import CERTIFICATE, KEY, diagnose_pem_file
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.network.join import JoinRejected, validate_address, validate_node_id
from strongroom_cluster.raft.disk.quorum_recovery import find_peers_file
from strongroom_cluster.raft.disk.vote_store import VOTE_FILE
from strongroom_cluster.raft.store import RaftSettings
from strongroom_cluster.raft.timeouts import RaftTimings
from strongroom_node.config.addresses import API_PORT, split_address
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.storage import RaftConfig
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.files import is_disk_full_error, replace_file

NODE_ID_FILE: Final = "node-id"
CLUSTER_PORT: Final = 8201

DATA_OWNER_FILE: Final = "ballot-of"
"""The file with the ID of the node that owns the data directory.

`NODE_ID_FILE` cannot serve this purpose, because it holds only the ID that is generated when `node_id` is not set.
"""


def build_raft_settings(config: ServerConfig, raft: RaftConfig) -> RaftSettings:
    """Build the Raft settings of this node. Raises ConfigInvalid."""
    tcp_listener = next((listener for listener in config.listeners if listener.type == "tcp"), None)
    if tcp_listener is None:
        raise ConfigInvalid('storage "raft" needs a listener "tcp" with a cluster_address')
    host, port = split_address(tcp_listener.cluster_address)
    if not config.cluster_addr:
        raise ConfigInvalid('storage "raft" needs cluster_addr, the address that other nodes dial')
    try:
        node_id = validate_node_id(raft.node_id or load_or_create_node_id(Path(raft.path)))
        address = validate_address(extract_dial_address(config.cluster_addr))
    except JoinRejected as error:
        raise ConfigInvalid(f'storage "raft": {error}') from error
    return RaftSettings(
        node_id,
        host,
        port,
        address,
        RaftTimings().scaled(raft.performance_multiplier),
        trailing_entries=max(raft.trailing_logs, 1),
        checkpoint_entries_min=raft.snapshot_threshold,
    )


def build_join_targets(raft: RaftConfig | None) -> tuple[JoinTarget, ...]:
    """Return the `retry_join` targets through which a new node joins. Raises ConfigInvalid."""
    targets = []
    for join in raft.retry_join if raft is not None else ():
        target = JoinTarget(
            api_address=join.leader_api_addr,
            tls_server_name=join.leader_tls_servername,
            ca_certificate=_read_pem(join.leader_ca_cert, join.leader_ca_cert_file, CERTIFICATE),
            client_certificate=_read_pem(join.leader_client_cert, join.leader_client_cert_file, CERTIFICATE),
            client_key=SecretBytes(_read_pem(join.leader_client_key, join.leader_client_key_file, KEY).encode()),
            discovery=join.auto_join,
            scheme=join.auto_join_scheme or "https",
            port=join.auto_join_port or API_PORT,
        )
        try:
            targets.append(target.validate())
        except BadRequest as error:
            raise ConfigInvalid(f"retry_join: {'; '.join(error.messages)}") from error
    return tuple(targets)


def _read_pem(text: str, file: str, pem_type: str) -> str:
    """Return PEM from the configuration, or from the file that it names. Raises ConfigInvalid."""
    if text or not file:
        return text
    if diagnosis := diagnose_pem_file(Path(file), pem_type):
        raise ConfigInvalid(f"retry_join: {diagnosis}")
    return Path(file).read_text(encoding="ascii", errors="ignore")  # only comments can be non-ASCII


def extract_dial_address(cluster_addr: str) -> str:
    """Return the `host:port` of an advertised cluster address, which may be a URL. Raises ConfigInvalid."""
    try:
        parts = urlsplit(cluster_addr if "://" in cluster_addr else f"//{cluster_addr}")
    except ValueError:
        raise ConfigInvalid("cluster_addr is not a URL") from None
    host = parts.hostname or ""
    try:
        port = parts.port or CLUSTER_PORT
    except ValueError:
        port = 0
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def load_or_create_node_id(directory: Path) -> str:
    """Return the node ID stored in the data directory, generating it on first use."""
    file = directory / NODE_ID_FILE
    try:
        return file.read_text(encoding="ascii").strip()
    except FileNotFoundError:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        new_node_id = random_uuid()
        replace_file(file, new_node_id.encode())
        return new_node_id
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigInvalid(f"{file} cannot be read: {error}") from error


def check_data_belongs_to_node(directory: Path, node_id: str) -> None:
    """Raise ConfigInvalid if the directory holds another node's data, as when two machines share a configuration.

    Two nodes with the same ID would both vote, possibly for different leaders in one term. A node may be renamed when
    an operator replaces the membership with `peers.json`.
    """
    try:
        owner_id = (directory / DATA_OWNER_FILE).read_text(encoding="utf-8")
        if owner_id == node_id or not path_exists(directory / VOTE_FILE) or find_peers_file(directory) is not None:
            return
    except FileNotFoundError:
        return
    except (OSError, ValueError, ClusterError) as error:
        raise ConfigInvalid(f"{directory}: {error}") from error
    raise ConfigInvalid(
        f'{directory} contains the data of node "{owner_id}", but the configured node ID is "{node_id}":'
        f' set node_id = "{owner_id}", or choose an empty directory to have "{node_id}" join as a new node'
    )


def record_data_owner(directory: Path, node_id: str) -> None:
    """Record the node ID that owns an opened data directory. On a full disk, this is deferred to the next start."""
    file = directory / DATA_OWNER_FILE
    if path_exists(file) and file.read_text(encoding="utf-8") == node_id:
        return
    try:
        replace_file(file, node_id.encode())
    except OSError as error:
        if not is_disk_full_error(error):
            raise
