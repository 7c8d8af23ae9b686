"""The server's features under the system call, address family and capability restrictions of its systemd unit."""

import shutil
import signal
import socket
import sys
from pathlib import Path

import pytest
from support.fakes.plugin import install_fake_plugin
from support.harness.faults import unit_sandbox
from support.harness.polling import wait_for
from support.servers.server import BINARY, running_production

from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient

UNIT = Path(__file__).resolve().parents[2] / "deploy/systemd/strongroom.service"
NOT_RESTRICTIONS = {
    "EnvironmentFile", "ExecReload", "ExecStart", "KillMode", "LimitMEMLOCK", "LimitNOFILE", "LogsDirectory",
    "LogsDirectoryMode", "Restart", "RestartSec", "StateDirectory", "StateDirectoryMode", "TimeoutStopSec", "Type",
    "AmbientCapabilities",
}  # fmt: skip
NOT_APPLIED = {
    "Group", "PrivateDevices", "PrivateTmp", "PrivateUsers", "ProtectClock", "ProtectControlGroups", "ProtectHome",
    "ProtectHostname", "ProtectKernelLogs", "ProtectKernelModules", "ProtectKernelTunables", "ProtectProc",
    "ProtectSystem", "RemoveIPC", "User",
}  # fmt: skip
"""Restrictions that need another user or a mount namespace."""

CONFIGURATION = """
plugin_directory = "{folder}"
plugin_auto_register = true
plugin "secret" "fake" {{
  command = "fake"
  sha256sum = "{sha256}"
  args = ["secret"]
}}
audit "file" "file" {{ options {{ file_path = "{folder}/audit.log" }} }}
audit "socket" "socket" {{ options {{ address = "127.0.0.1:{audit_port}" socket_type = "udp" }} }}
listener "tcp" {{ address = "{{{{ GetInterfaceIP `lo` }}}}:0" tls_disable = true }}
listener "unix" {{ address = "{folder}/api.sock" }}
"""


def test_every_directive_of_the_unit_is_applied_or_listed():
    assert set(unit_sandbox.read_service_section(UNIT)) <= unit_sandbox.APPLIED | NOT_RESTRICTIONS | NOT_APPLIED


@pytest.fixture
def launcher(tmp_path):
    """Return a program that runs `strongroom` under the unit's restrictions."""
    if shutil.which("systemd-analyze") is None:
        pytest.skip("NOT TESTED: there is no systemd-analyze here")
    script = tmp_path / "launch"
    script.write_text(f'#!/bin/sh\nexec {sys.executable} -P {unit_sandbox.__file__} {UNIT} {BINARY} "$@"\n')
    script.chmod(0o755)
    return script


def stall_and_read_log(server):
    """Suspend the server until its next stall would be reported, and return its log."""
    server.process.send_signal(signal.SIGSTOP)
    with socket.socket(socket.AF_UNIX) as client, pytest.raises(TimeoutError):  # noqa: PT012 -- any step may time out
        client.settimeout(0.3)
        client.connect(str(server.home / "api.sock"))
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

            wait_for(lambda: "fake/items/a" in (tmp_path / "audit.log").read_text())
            wait_for(lambda: b"fake/items/a" in collector.recv(65_536))
            wait_for(lambda: "event loop stalled" in stall_and_read_log(server))
            server.process.send_signal(signal.SIGHUP)
            wait_for(lambda: "configuration reloaded" in server.log, lambda: server.log)
    assert server.process.returncode == 0
    assert "not permitted" not in server.log
