"""The server's features under the restrictions of its systemd unit."""

import os
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from support.fakes.plugin import install_fake_plugin
from support.harness.faults import unit_namespaces, unit_sandbox
from support.harness.polling import wait_for
from support.servers.server import BINARY, running_production

from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient

UNIT = Path(__file__).resolve().parents[2] / "deploy/systemd/strongroom.service"
NOT_RESTRICTIONS = {
    "EnvironmentFile", "ExecReload", "ExecStart", "KillMode", "LimitMEMLOCK", "LimitNOFILE", "LogsDirectory",
    "LogsDirectoryMode", "Restart", "RestartSec", "StateDirectory", "StateDirectoryMode", "TimeoutStartSec",
    "TimeoutStopSec", "Type",
    "AmbientCapabilities", "RuntimeDirectory", "Environment", "OOMPolicy", "WatchdogSignal",
}  # fmt: skip
NOT_APPLIED = {"ProtectClock", "ProtectKernelLogs", "ProtectKernelModules", "RemoveIPC"}
"""The first three remove capabilities and system calls that the unit lacks anyway. The last acts after the exit."""

CONFIGURATION = """
plugin_directory = "{folder}"
plugin_auto_register = true
pid_file = "{folder}/run/server.pid"
plugin "secret" "fake" {{
  command = "fake"
  sha256sum = "{sha256}"
  args = ["secret"]
}}
audit "file" "file" {{ options {{ file_path = "{folder}/logs/audit.log" }} }}
audit "socket" "socket" {{ options {{ address = "127.0.0.1:{audit_port}" socket_type = "udp" }} }}
listener "tcp" {{ address = "{{{{ GetInterfaceIP `lo` }}}}:0" tls_disable = true }}
listener "unix" {{ address = "{folder}/run/api.sock" }}
"""


def test_every_directive_of_the_unit_is_applied_or_listed():
    applied = unit_sandbox.APPLIED | unit_namespaces.APPLIED
    assert set(unit_sandbox.read_service_section(UNIT)) <= applied | NOT_RESTRICTIONS | NOT_APPLIED


@pytest.fixture
def namespace_command(tmp_path):
    """Return the command that applies all of the unit's restrictions, or None if this machine does not allow that."""
    if shutil.which("systemd-analyze") is None:
        pytest.skip("NOT TESTED: there is no systemd-analyze here")
    tmp_path.chmod(0o755)
    for name in unit_namespaces.DIRECTORIES.values():
        (tmp_path / name).mkdir(mode=0o700)
    as_user = ["setpriv", f"--reuid={unit_namespaces.USER_ID}", f"--regid={unit_namespaces.USER_ID}", "--clear-groups"]
    probe = ["unshare", "--mount", *as_user, "unshare", "--user", "test", "-r", BINARY]
    if os.geteuid() or not shutil.which("unshare") or subprocess.run(probe, check=False).returncode:
        return None
    return [sys.executable, "-P", unit_namespaces.__file__, str(UNIT), str(tmp_path)]


@pytest.mark.integration
def test_only_the_units_directories_are_writable_in_its_namespaces(tmp_path, namespace_command):
    if namespace_command is None:
        pytest.skip("NOT TESTED: the unit's user and mounts need root, namespaces, and a checkout that others can read")
    (tmp_path / "shared").mkdir()
    (tmp_path / "shared").chmod(0o777)
    script = f"""
        id -u
        ls /proc/1 2>/dev/null
        cd {tmp_path}
        for name in data logs run shared; do touch $name/file 2>/dev/null && echo $name; done
        grep -E 'CapBnd|CapEff|NoNewPrivs' /proc/self/status | cut -f2
    """
    result = subprocess.run([*namespace_command, "/bin/sh", "-c", script], check=True, capture_output=True, text=True)
    assert result.stdout.split() == [str(unit_namespaces.USER_ID), "data", "logs", "run", "0" * 16, "0" * 16, "1"]


@pytest.fixture
def launcher(tmp_path, namespace_command):
    """Return a program that runs `strongroom` under as many of the unit's restrictions as this machine allows."""
    command = namespace_command or [sys.executable, "-P", unit_sandbox.__file__, str(UNIT)]
    script = tmp_path / "launch"
    script.write_text(f'#!/bin/sh\nexec {" ".join(command)} {BINARY} "$@"\n')
    script.chmod(0o755)
    return script


def stall_and_read_log(server):
    """Suspend the server until its next stall would be reported, and return its log."""
    server.process.send_signal(signal.SIGSTOP)
    with socket.socket(socket.AF_UNIX) as client, pytest.raises(TimeoutError):  # noqa: PT012 -- any step may time out
        client.settimeout(0.3)
        client.connect(str(server.home / "run/api.sock"))
        client.recv(1)
    server.process.send_signal(signal.SIGCONT)
    return server.log


@pytest.mark.integration
def test_documented_features_work_under_the_units_restrictions(tmp_path, launcher, monkeypatch):
    monkeypatch.setenv("VAULT_WORKERS", "1")
    plugin = install_fake_plugin(tmp_path)
    with socket.socket(type=socket.SOCK_DGRAM) as collector:
        collector.bind(("127.0.0.1", 0))
        collector.settimeout(60)
        configuration = CONFIGURATION.format(
            folder=tmp_path, sha256=plugin.sha256, audit_port=collector.getsockname()[1]
        )
        with running_production(tmp_path, configuration, launcher) as server:
            assert "Seccomp:\t2" in Path(f"/proc/{server.process.pid}/status").read_text()
            anonymous = SyncClient(Settings(server.address), "")
            keys = anonymous.call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1}).json()
            anonymous.call("PUT", "sys/unseal", {"key": keys["keys"][0]})
            wait_for(lambda: "plugin registered" in server.log and "worker started" in server.log, lambda: server.log)
            root = SyncClient(Settings(server.address), keys["root_token"])

            root.call("POST", "sys/mounts/fake", {"type": "fake"})
            root.call("PUT", "fake/items/a", {"value": "1"})
            assert root.call("GET", "fake/items/a").data()

            snapshots = tmp_path / "data/snapshots"
            schedule = {
                "interval": "1h",
                "storage_type": "local",
                "local_max_space": 10**8,
                "path_prefix": str(snapshots),
            }
            root.call("POST", "sys/storage/raft/snapshot-auto/config/hourly", schedule)
            wait_for(lambda: list(snapshots.glob("*.snap")), lambda: server.log)
            status_path = "sys/storage/raft/snapshot-auto/status/hourly"
            assert wait_for(lambda: root.call("GET", status_path).data()["verified_result"]) == "good", server.log

            wait_for(lambda: "fake/items/a" in (tmp_path / "logs/audit.log").read_text())
            wait_for(lambda: b"fake/items/a" in collector.recv(65_536))
            wait_for(lambda: "event loop stalled" in stall_and_read_log(server))
            server.process.send_signal(signal.SIGHUP)
            wait_for(lambda: "configuration reloaded" in server.log, lambda: server.log)
    assert server.process.returncode == 0
    assert "not permitted" not in server.log
