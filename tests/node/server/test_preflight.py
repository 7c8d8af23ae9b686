"""A node that could not serve after `operator init` does not start."""

import ctypes
import socket
import subprocess

import pytest
from support.servers.server import BINARY, PRODUCTION_CONFIGURATION, START_SECONDS_MAX, clean_environment, free_port

from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.server.diagnosis.machine import check_limits
from strongroom_node.server.preflight import check_cluster_prerequisites


@pytest.mark.integration
@pytest.mark.parametrize("is_api_port", [False, True])
def test_a_server_exits_if_its_cluster_port_is_in_use(tmp_path, is_api_port):
    with socket.create_server(("127.0.0.1", 0)) as occupied:
        port = free_port()
        cluster_port = port if is_api_port else occupied.getsockname()[1]
        config = PRODUCTION_CONFIGURATION.format(data=tmp_path / "data", port=port, cluster_port=cluster_port)
        (tmp_path / "server.hcl").write_text(config + "disable_mlock = true")
        server = subprocess.run(
            [BINARY, "server", f"-config={tmp_path}/server.hcl"],
            env=clean_environment(tmp_path),
            capture_output=True,
            text=True,
            timeout=START_SECONDS_MAX,
            check=False,
        )
    assert server.returncode == 1
    assert f"cannot bind the cluster address 127.0.0.1:{cluster_port}: Address already in use" in server.stderr


def test_missing_memfd_support_prevents_startup_and_fails_diagnose(monkeypatch):
    monkeypatch.setattr(ctypes, "CDLL", lambda *_arguments, **_options: object())
    config = ServerConfig(listeners=(ListenerConfig(cluster_address="127.0.0.1:0"),), disable_mlock=True)
    with pytest.raises(ConfigInvalid, match="no memfd_create"):
        check_cluster_prerequisites(config)
    assert any(finding.status == "failure" and "no memfd_create" in finding.text for finding in check_limits(config))
