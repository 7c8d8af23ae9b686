"""The page "Recover" runs as printed, on the cluster of "Deploy a cluster"."""

import pytest
from support.harness.manual import read_steps
from support.servers.hosts.example_site import NODES, PAGE, WORKSTATION, deploy_cluster, running_aws, upload_package
from support.servers.hosts.network import running_network

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]


def test_secret_survives_the_loss_of_one_host_and_then_of_all():
    install, generate, start, log_in, _, drill = read_steps(PAGE)
    replace, install_first, recover, install_others, activate, _ = read_steps(PAGE.with_name("recover.md"))
    with running_network() as network:
        workstation = network.boot(WORKSTATION, packages=["haproxy"])
        nodes = [network.boot(name) for name in NODES]
        upload_package(workstation)
        with running_aws(workstation, nodes):
            workstation.run_step(install)
            deploy_cluster(workstation, generate, start, log_in)
            workstation.run("strongroom secrets enable kv; strongroom kv put kv/db password=s3cret")

            wipe_hosts(nodes[1:2])
            workstation.wait("strongroom operator raft list-peers")
            workstation.run_step(replace)
            check_cluster(workstation)

            workstation.run_step(drill)  # waits until the secret is archived
            wipe_hosts(nodes)
            workstation.run_step(install_first)
            nodes[0].run_step(recover)
            workstation.run_step(install_others)
            check_cluster(workstation)
            assert "On Hold" in workstation.run("strongroom status")
            workstation.run_step(activate)
            workstation.wait("status=$(strongroom status); [[ $status != *'On Hold'* ]]")


def wipe_hosts(nodes):
    """Kill the nodes, and delete everything but the package and the credentials for AWS."""
    for node in nodes:
        node.run("kill -KILL $(systemctl show -P MainPID strongroom); systemctl disable --now strongroom")
        node.run("rm -r /var/{lib,log}/strongroom /etc/strongroom/*.{hcl,pem,key}")


def check_cluster(workstation):
    workstation.wait_for_voters(3)
    for name in NODES:
        assert workstation.run(f"strongroom kv get -address=https://{name}:8200 -field=password kv/db") == "s3cret"
