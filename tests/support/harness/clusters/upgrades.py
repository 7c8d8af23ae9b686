"""Upgrade a cluster of any release, by stopping all its nodes."""

from collections.abc import Iterable

import pytest
from support.harness.clusters.cluster import Cluster, Node
from support.servers.released import FIRST, PREVIOUS, RELEASE_COMMITS
from support.servers.server import BINARY

EACH_RELEASE = pytest.mark.parametrize(
    "commit",
    [
        pytest.param(commit, id=version, marks=() if commit in {FIRST, PREVIOUS} else pytest.mark.sweep)
        for version, commit in RELEASE_COMMITS.items()
    ],
)


def upgrade_stopped(cluster: Cluster, nodes: Iterable[Node] = ()) -> None:
    """Stop all nodes, then start and unseal `nodes`, by default all, with this version."""
    for node in cluster.running():
        cluster.stop(node)
    cluster.binary = BINARY
    started = list(nodes or cluster)
    for node in started:
        cluster.start(node)
    for node in started:
        cluster.unseal(node)
    cluster.leader()
