"""Which leader stops a recovery with `peers.json`."""

import pytest

from strongroom_cluster.membership import Members
from strongroom_cluster.network.identity import ClusterView
from strongroom_cluster.raft.startup.leader_search import find_serving_leader

ALL_VOTERS = frozenset({"n0", "n1", "n2"})


@pytest.mark.parametrize(
    ("listed", "views", "leader"),
    [
        pytest.param(["n0"], {}, "", id="real loss"),
        pytest.param(["n0"], {"n1": ClusterView("", ALL_VOTERS, 5)}, "", id="running without a quorum"),
        pytest.param(["n0"], {"n1": ClusterView("n2", ALL_VOTERS, 5)}, "n2", id="omitted leader"),
        pytest.param(["n0", "n1"], {"n1": ClusterView("n1", ALL_VOTERS, 5)}, "n1", id="listed leader"),
        pytest.param(ALL_VOTERS, {"n1": ClusterView("n1", ALL_VOTERS, 5)}, "", id="only new addresses"),
        pytest.param(["n0"], {"n1": ClusterView("n1", frozenset({"n1"}), 6)}, "n1", id="lost node after a recovery"),
        pytest.param(["n0", "n1"], {"n1": ClusterView("n1", ALL_VOTERS, 6)}, "", id="late survivor"),
        pytest.param(["n0"], {"n1": ClusterView("n1", ALL_VOTERS, 4)}, "", id="lost in an earlier recovery"),
    ],
)
def test_recovery_is_stopped_only_by_a_leader_whose_cluster_it_would_split(listed, views, leader):
    assert find_serving_leader(views, Members({name: f"{name}:1" for name in listed}), 5) == leader
