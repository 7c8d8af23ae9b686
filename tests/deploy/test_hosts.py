"""The test hosts are separate machines, without Python or a route to anything else."""

import pytest
from support.servers.hosts.network import running_network

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]


def test_hosts_reach_only_their_own_network_and_survive_a_reboot():
    with running_network() as network, running_network() as other_network:
        one = network.boot("one.example.com")
        two = network.boot("two.example.com", "trixie")
        namesake = other_network.boot("two.example.com")
        one.run("ssh root@two.example.com touch visited")
        two.reboot()
        assert one.run("ssh root@two.example.com ls").split() == ["visited"]
        assert namesake.run("ls") == ""
        for host in (one, two):
            assert host.run("ip route | cut -d' ' -f1").split() == ["192.0.2.0/24"]
            assert host.try_run("command -v python3 git") == (1, "")
    assert not one.path("/").exists()
