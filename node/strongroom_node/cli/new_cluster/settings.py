"""The settings of a generated cluster, which later runs inherit, and the names of its files."""

from collections.abc import Collection
from dataclasses import dataclass, field, replace
from typing import Final

from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.new_cluster.hosts import Host, normalize_hosts, normalize_network, parse_host

CA_FILE: Final = "ca.pem"
CA_KEY_FILE: Final = "ca.key"
NEXT_CA_KEY_FILE: Final = "ca-next.key"
DEB_FILE: Final = "strongroom.deb"
TARBALL_FILE: Final = "strongroom.tar.gz"
PACKAGE_FILES: Final = (DEB_FILE, TARBALL_FILE)
SEAL_FILE: Final = "seal.hcl"
PASSWORD_FILE: Final = "admin-password"
STATE_FILE: Final = "cluster.json"
_FILE_NAMES: Final = frozenset(
    {CA_FILE, CA_KEY_FILE, SEAL_FILE, PASSWORD_FILE, STATE_FILE, "haproxy.cfg", "prometheus.yml", "rules.yml"}
    | {NEXT_CA_KEY_FILE, *PACKAGE_FILES}
)


@dataclass(frozen=True, slots=True)
class CARotation:
    """A change of the root CA that is in progress. The field names are stored in `STATE_FILE`."""

    old_pem: str
    new_pem: str
    is_new_used: bool


@dataclass(frozen=True, slots=True)
class ClusterSettings:
    """What the flags and arguments of all runs have specified. The field names are stored in `STATE_FILE`."""

    hosts: list[str] = field(default_factory=list)
    balancer: str = ""
    balancer_sources: list[str] = field(default_factory=list)
    is_local: bool = False
    has_seal_config: bool = False
    initializes_itself: bool = False
    password_hash: str = field(default="", repr=False)

    @property
    def nodes(self) -> list[Host]:
        """Return the parsed hosts."""
        return [parse_host(name) for name in self.hosts]

    def list_names(self, node: Host) -> list[Host]:
        """Return the names that a node's certificate must have."""
        return [node, parse_host(self.balancer)] if self.balancer else [node]


def remove_hosts(stored: ClusterSettings, removed_hosts: Collection[str]) -> ClusterSettings:
    """Return the settings without some hosts. Raises UsageFailed."""
    hosts = [host for host in normalize_hosts(stored.hosts) if host not in removed_hosts]
    if removed_hosts and not hosts:
        raise UsageFailed("-remove must leave one of the cluster's current hosts")
    return replace(stored, hosts=hosts)


def merge_settings(stored: ClusterSettings, requested: ClusterSettings) -> ClusterSettings:
    """Validate this run's settings, and add them to those of earlier runs. Raises UsageFailed."""
    hosts = list(dict.fromkeys(normalize_hosts(stored.hosts) + normalize_hosts(requested.hosts)))
    if not hosts:
        raise UsageFailed("specify the hosts of the nodes, usually three or five")
    if reserved := _FILE_NAMES.intersection(hosts):
        raise UsageFailed(f"invalid host '{min(reserved)}': a generated file has that name")
    for flag, is_added in (
        ("-local", requested.is_local and not stored.is_local),
        ("-seal-config", requested.has_seal_config and not stored.has_seal_config),
        ("-initialize", requested.initializes_itself and not stored.initializes_itself),
    ):
        if stored.hosts and is_added:
            raise UsageFailed(f"this cluster was generated without {flag}; use another -out for a new cluster")
    settings = stored if stored.hosts else requested
    balancer = requested.balancer or stored.balancer
    if settings.is_local and not balancer:  # on every address, HAProxy would take the nodes' port
        balancer = next(name for number in range(1, len(hosts) + 2) if (name := f"127.0.0.{number}") not in hosts)
    balancer = balancer and parse_host(balancer).name
    if balancer in hosts:
        raise UsageFailed(f"{balancer} cannot be both a node and the -balancer, because both listen on port 8200")
    sources = [normalize_network(source) for source in requested.balancer_sources or stored.balancer_sources]
    return replace(settings, hosts=hosts, balancer=balancer, balancer_sources=sources)
