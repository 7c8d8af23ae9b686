"""A cluster under load follows the manual from 0.6.0 to the package, back and forward, and changes its root CA."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.harness.manual import PROJECT, read_steps
from support.harness.polling import wait_for
from support.servers.hosts.example_site import NODES, PAGE, WORKSTATION, deploy_cluster, running_aws, upload_package
from support.servers.hosts.load import Load
from support.servers.hosts.network import running_network
from support.servers.hosts.virtual_environment import boot_with_virtual_environment
from support.servers.released import RELEASE_COMMITS

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]

COMMIT = RELEASE_COMMITS["0.6.0"]
UPGRADE_PAGE = PAGE.with_name("upgrade.md")
REFERENCE_PAGE = PROJECT / "docs/reference/upgrades.md"
RELEASE_NOTES = PROJECT / "release-notes/0.7.0.md"
WRITES_BETWEEN_STEPS = 20


@pytest.fixture
def hosts(tmp_path):
    """Deploy 0.6.0 by its own manual. Provide the workstation, which then gets the new release, and the nodes."""
    old_page = tmp_path / PAGE.name
    old_page.write_bytes(subprocess.check_output(["git", "show", f"{COMMIT}:{PAGE.relative_to(PROJECT)}"], cwd=PROJECT))
    with running_network() as network:
        workstation = boot_with_virtual_environment(network, WORKSTATION, COMMIT, ["haproxy"])
        nodes = [boot_with_virtual_environment(network, name, COMMIT) for name in NODES]
        with running_aws(workstation, nodes):
            deploy_cluster(workstation, *read_steps(old_page)[1:4])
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

    def follow(heading, page=UPGRADE_PAGE):
        (step,) = read_steps(page, heading)
        workstation.run_step(step)
        wait_for_writes(load)

    check_release(nodes, is_packaged=False)
    with load.running():
        follow("Prepare")
        (hold,) = read_steps(REFERENCE_PAGE, "Hold the storage format")
        workstation.run_step(hold.substitute({"max_storage_format = 7": "max_storage_format = 6"}))
        wait_for_writes(load)
        for switch in (forward, back, forward):
            pids = list_pids(nodes)
            with ThreadPoolExecutor() as pool:
                for future in [pool.submit(node.run_step, switch) for node in nodes]:
                    future.result()
            assert list_pids(nodes) == pids
            follow("From a virtual environment to the package", RELEASE_NOTES)
            check_release(nodes, is_packaged=switch is forward)
            assert read_storage_format(workstation) == 6
        follow("Raise the storage format", REFERENCE_PAGE)
        wait_for(lambda: read_storage_format(workstation) > 6)

        change_root_ca(workstation, nodes, load)
        follow("With the package")  # also shows that the nodes start without the old root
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
        assert program.startswith("/usr/lib/strongroom/" if is_packaged else "/usr/bin/python3")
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
