"""A cluster under load follows the manual from the previous release to the package, back and forward, and to a new CA."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.harness.manual import PROJECT, Step, find_step, read_steps
from support.harness.polling import wait_for
from support.servers.hosts.example_site import NODES, PAGE, WORKSTATION, deploy_cluster, running_aws, upload_package
from support.servers.hosts.load import Load
from support.servers.hosts.network import running_network
from support.servers.hosts.virtual_environment import boot_with_virtual_environment
from support.servers.released import PREVIOUS

from strongroom_cluster.formats import LATEST_FORMAT, PREVIOUS_FORMAT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]

UPGRADE_PAGE = PAGE.with_name("upgrade.md")
RESTART = Step("strongroom operator roll -yes -- ssh root@{host} systemctl restart strongroom")
WRITES_BETWEEN_STEPS = 20


@pytest.fixture
def hosts(tmp_path):
    """Deploy the previous release with pip by its own manual. The workstation then gets the new release."""
    old_page = tmp_path / PAGE.name
    old_page.write_bytes(
        subprocess.check_output(["git", "show", f"{PREVIOUS}:{PAGE.relative_to(PROJECT)}"], cwd=PROJECT)
    )
    with running_network() as network:
        workstation = boot_with_virtual_environment(network, WORKSTATION, PREVIOUS, ["haproxy"])
        nodes = [boot_with_virtual_environment(network, name, PREVIOUS) for name in NODES]
        with running_aws(workstation, nodes):
            workstation.run("export PATH=/opt/strongroom/bin:$PATH")
            generate, start, log_in = read_steps(old_page)[1:4]
            deploy_cluster(workstation, generate.substitute({"-package strongroom_*_amd64.deb ": ""}), start, log_in)
            workstation.run("strongroom secrets enable -path=load kv; cp cluster/ca.pem client-ca.pem")
            upload_package(workstation, "/root/new")
            workstation.run("dpkg -i new/*.deb; export PATH=${PATH#/opt/strongroom/bin:}")
            for node in nodes:
                upload_package(node)
            yield network.hosts


def test_upgrade_rollback_and_new_root_ca_lose_no_write_and_fail_no_retrying_client(hosts):
    workstation, *nodes = hosts
    load = Load(workstation, workstation.path("/root/client-ca.pem"), workstation.run("strongroom print token").strip())
    forward, back = read_steps(PAGE.with_name("install.md"), "Switch from a virtual environment")

    def follow(step):
        workstation.run_step(step)
        wait_for_writes(load)

    check_release(nodes, is_packaged=False)
    with load.running():
        follow(find_step(UPGRADE_PAGE, "snapshot save"))
        for switch in (forward, back, forward):
            pids = list_pids(nodes)
            with ThreadPoolExecutor() as pool:
                for future in [pool.submit(node.run_step, switch) for node in nodes]:
                    future.result()
            assert list_pids(nodes) == pids
            follow(RESTART)
            check_release(nodes, is_packaged=switch is forward)
            assert read_storage_format(workstation) == PREVIOUS_FORMAT
        follow(find_step(UPGRADE_PAGE, "finalize-upgrade"))
        assert read_storage_format(workstation) == LATEST_FORMAT

        change_root_ca(workstation, nodes, load)
        follow(find_step(UPGRADE_PAGE, "dpkg -i"))  # also shows that the nodes start without the old root
        check_release(nodes, is_packaged=True)

    print(f"{len(load.acknowledged_keys)} writes; retried: {load.retries}")
    assert load.list_lost_keys() == []
    assert load.failures == []
    workstation.wait_for_voters(3)


def change_root_ca(workstation, nodes, load):
    pids = list_pids(nodes)
    workstation.run("cp cluster/ca.pem old-ca.pem")
    trust, use, retire = read_steps(PAGE.with_name("root-ca.md"))
    for step in (trust, use, retire):
        workstation.run_step(step)
        if step is not use:
            workstation.run("cp cluster/ca.pem copy.pem; mv copy.pem client-ca.pem")
        wait_for_writes(load)
    assert list_pids(nodes) == pids
    new_root = workstation.path("/root/cluster/ca.pem").read_text()
    assert new_root.count("BEGIN") == 1
    for node in nodes:
        assert node.path("/etc/strongroom/ca.pem").read_text() == new_root
        request = f"curl -fsS https://{node.name}:8200/v1/sys/seal-status --cacert"
        workstation.run(f"{request} cluster/ca.pem")
        assert "SSL certificate problem" in workstation.try_run(f"{request} old-ca.pem")[1]


def check_release(nodes, *, is_packaged):
    for node, pid in zip(nodes, list_pids(nodes), strict=True):
        program = node.run(f"readlink /proc/{pid}/exe")
        assert program.startswith("/usr/lib/strongroom/" if is_packaged else "/opt/python/bin/python3")
        assert node.run("systemctl show -P FragmentPath strongroom").startswith("/etc/") != is_packaged
        assert node.run("systemctl show -P NRestarts -P UnitFileState strongroom").split() == ["0", "enabled"]


def list_pids(nodes):
    return [int(node.run("systemctl show -P MainPID strongroom")) for node in nodes]


def read_storage_format(workstation):
    response = workstation.run("strongroom read -format=json sys/storage/raft/configuration")
    return json.loads(response)["data"]["config"]["format"]


def wait_for_writes(load):
    count = len(load.acknowledged_keys) + WRITES_BETWEEN_STEPS
    wait_for(lambda: len(load.acknowledged_keys) >= count, lambda: load.failures)
