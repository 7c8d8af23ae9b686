"""A node that could not start or unseal again is not safe to stop."""

import errno
import os
import signal
from pathlib import Path

import pytest
from msgspec.structs import replace
from support.fakes.kms import FakeKMS
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.server_node import running_server_node
from support.harness.polling import wait_until
from support.harness.problems import read_problems
from support.harness.raft_node import running_raft_node

from strongroom_cluster.health.incidents import Incident
from strongroom_node.config.options import ServerOptions
from strongroom_node.problems.declared import nodes
from strongroom_node.runtime.cluster import member
from strongroom_node.runtime.problems import report
from strongroom_node.runtime.problems.node import describe_public_problems
from strongroom_storage.seal.errors import SealUnavailable


async def read_safety(node):
    await read_problems(node.core)
    (entry,) = (await node.request("read", "sys/ha-status")).data["nodes"]
    return entry["safe_to_stop"], entry["restart_blockers"]


def deny_writes(monkeypatch, denied):
    """Fake the permissions, which do not apply to root."""
    access = os.access
    monkeypatch.setattr(os, "access", lambda path, mode: path != denied and access(path, mode))


@pytest.mark.parametrize("code", ["seal_unreachable", "storage_unwritable", "database_login_rejected"])
async def test_node_is_unsafe_to_stop_while_it_could_not_return(tmp_path, monkeypatch, code):
    monkeypatch.setattr(member, "compute_failure_tolerance", lambda *_, **__: 0)
    kms = FakeKMS()
    async with running_raft_node(tmp_path, seal=kms.seal(), data_directory=tmp_path) as node:
        with monkeypatch.context() as patch:
            if code == "seal_unreachable":
                patch.setattr(kms, "failure", SealUnavailable("denied"))
            elif code == "storage_unwritable":
                deny_writes(patch, node.core.config.data_directory)
            else:
                patch.setattr(node.core.cluster.coordination, "list_incidents", lambda: {Incident.LOGIN_REJECTED: ""})
            await node.core.seal_manager.health_monitor.check_health()
            assert await read_safety(node) == (False, [code])
        await node.core.seal_manager.health_monitor.check_health()
        assert await read_safety(node) == (True, [])


async def test_unwritable_storage_is_a_condition_whose_path_needs_a_token(tmp_path, monkeypatch):
    async with running_raft_node(tmp_path, data_directory=tmp_path) as node:
        with monkeypatch.context() as patch:
            deny_writes(patch, tmp_path)
            (problem,) = await read_problems(node.core, "storage_unwritable")
            assert problem["summary"] == f"The storage directory {tmp_path} is not writable"
            assert node.store.conditions.read() == {"storage_unwritable"}
            (public,) = describe_public_problems(node.core)["problems"]
            assert public["summary"] == "The storage directory of the node is not writable"
        await read_problems(node.core)
        assert not node.store.conditions.read()


@pytest.mark.parametrize("tolerance", [-1, 0])
async def test_status_shows_whether_the_others_can_serve_without_a_blocked_node(tmp_path, monkeypatch, tolerance):
    monkeypatch.setattr(member, "compute_failure_tolerance", lambda *_, **__: tolerance)
    async with running_raft_node(tmp_path) as node:
        monkeypatch.setattr(node.core.cluster.coordination, "list_incidents", lambda: {Incident.LOGIN_REJECTED: ""})
        (entry,) = (await node.request("read", "sys/ha-status")).data["nodes"]
        assert (entry["safe_to_stop"], entry["others_can_serve"]) == (False, tolerance == 0)


async def test_standby_of_a_later_version_has_blockers(tmp_path, monkeypatch):
    problem = nodes.RELOAD_FAILED.report()
    problems = [replace(problem, node="new", code="later")]
    monkeypatch.setattr(report, "list_standby_problems", lambda *_: [*problems, nodes.LOG_BLOCKED.report(node="new")])
    async with running_raft_node(tmp_path) as node:
        assert report.list_restart_blockers(node.core, node.core.cluster) == {"new": {"later"}}


def write_configuration(directory, skip_test="false"):
    for name in ("config", "logs"):
        (directory / name).mkdir()
    options = f'file_path = "{directory}/logs/audit.log"\nskip_test = "{skip_test}"'
    (directory / "config/server.hcl").write_text(f'audit "file" "main" {{\noptions {{\n{options}\n}}\n}}\n')
    paths = (f"{directory}/config",)
    return ServerOptions(dev=True, dev_root_token_id="root", dev_listen_address="127.0.0.1:0", config_paths=paths)


async def list_blocking_flags(node, code):
    await read_problems(node.core)
    return [each.blocks_restart for each in node.core.node_problems.problems if each.code == code]


@pytest.mark.parametrize(
    ("owner", "method", "name"),
    [(os, "stat", "config"), (Path, "iterdir", "config"), (os, "stat", "server.hcl"), (os, "stat", "logs")],
    ids=["config directory", "its listing", "config file", "audit directory"],
)
async def test_reload_with_an_unreadable_directory_is_reported(tmp_path, monkeypatch, owner, method, name):
    original = getattr(owner, method)

    def deny(path, **options):
        if os.path.basename(str(path)) == name:
            raise PermissionError(errno.EACCES, "Permission denied", str(path))
        return original(path, **options)

    async with running_server_node(write_configuration(tmp_path)) as node:
        with monkeypatch.context() as patch:
            patch.setattr(owner, method, deny)
            assert not node.reload({})
        assert await list_blocking_flags(node, "reload_failed") == [True]


@pytest.mark.parametrize(("skip_test", "is_rotated"), [("false", False), ("false", True), ("true", False)])
async def test_unwritable_audit_file_blocks_a_restart_if_the_start_tests_it(
    tmp_path, monkeypatch, skip_test, is_rotated
):
    file = tmp_path / "logs/audit.log"
    async with running_server_node(write_configuration(tmp_path, skip_test)) as node:
        await wait_until(lambda: any(each.log_file for each in node.core.audit_manager.deliveries))
        file.touch()
        if is_rotated:
            file.unlink()
        deny_writes(monkeypatch, file.parent if is_rotated else file)
        assert await list_blocking_flags(node, "audit_device_failing") == [skip_test == "false"]


@pytest.mark.slow
@pytest.mark.parametrize("storage_name", ["raft", "postgresql"])
def test_standby_is_unsafe_to_stop_after_a_failed_reload(tmp_path, storage_name):
    with (
        running_storage(storage_name) as storage,
        running_cluster(tmp_path, storage=storage, environment=PATIENT) as cluster,
    ):
        standby = cluster.standbys()[0]

        def list_unsafe():
            entries = cluster.root(standby, "GET", "sys/ha-status").body["nodes"]
            return {each["api_address"]: each["restart_blockers"] for each in entries if not each["safe_to_stop"]}

        file = standby.folder / "server.hcl"
        for text, expected in (("log_level = ", {standby.address: ["reload_failed"]}), (file.read_text(), {})):
            file.write_text(text)
            standby.process.send_signal(signal.SIGHUP)
            cluster.wait(lambda expected=expected: list_unsafe() == expected, "the active node knows of the reload")
