"""The server's features under the restrictions of its systemd unit."""

import json
import socket
from pathlib import Path

import pytest
from support.fakes import plugin
from support.harness.polling import wait_for
from support.servers.hosts.example_site import upload_package
from support.servers.hosts.network import running_network

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

AUDIT_PORT = 9000
PLUGIN_SCRIPT = '#!/bin/sh\nexec /usr/lib/strongroom/current/python /srv/plugin.py "$@"\n'
CONFIGURATION = """
plugin_directory = "/srv/plugins"
plugin_auto_register = true
pid_file = "/run/strongroom/server.pid"
plugin "secret" "fake" {{
  command = "fake"
  sha256sum = "{sha256}"
  args = ["secret"]
}}
audit "socket" "socket" {{ options {{ address = "127.0.0.1:{audit_port}" socket_type = "udp" }} }}
listener "tcp" {{ address = "{{{{ GetInterfaceIP `lo` }}}}:0" tls_disable = true }}
listener "unix" {{ address = "/run/strongroom/api.sock" }}
"""
PROBE_SCRIPT = """id -un
ls /proc/1 2>/dev/null
for name in /var/lib/strongroom /var/log/strongroom /run/strongroom /srv/shared; do
    touch $name/file 2>/dev/null && echo $name
done
grep -E 'CapBnd|CapEff|NoNewPrivs|Seccomp:' /proc/self/status | cut -f2
"""


@pytest.fixture
def host():
    with running_network() as network:
        host = network.boot("a")
        upload_package(host)
        host.run("dpkg -i *.deb; mkdir /etc/strongroom")
        yield host


def test_unit_has_no_privileges_and_writes_only_to_its_directories(host):
    host.path("/srv/probe").write_text(PROBE_SCRIPT)
    host.run("mkdir -m 777 /srv/shared; mkdir /etc/systemd/system/strongroom.service.d")
    host.path("/etc/systemd/system/strongroom.service.d/probe.conf").write_text(
        "[Service]\nType=oneshot\nExecStart=\nExecStart=/bin/sh /srv/probe\nStandardOutput=file:/root/output\n"
    )
    assert host.run("systemctl daemon-reload; systemctl start strongroom; cat output").split() == [
        "strongroom", "/var/lib/strongroom", "/var/log/strongroom", "/run/strongroom", "0" * 16, "0" * 16, "1", "2",
    ]  # fmt: skip


def start_node_with_plugin(host):
    host.upload(Path(plugin.__file__), "/srv/plugin.py")
    host.run("mkdir /srv/plugins; echo VAULT_WORKERS=1 > /etc/strongroom/environment")
    host.path("/srv/plugins/fake").write_text(PLUGIN_SCRIPT)
    sha256 = host.run("chmod 755 /srv/plugins/fake; sha256sum /srv/plugins/fake").split()[0]
    host.path("/etc/strongroom/site.hcl").write_text(CONFIGURATION.format(sha256=sha256, audit_port=AUDIT_PORT))
    host.run("strongroom operator new-cluster -out=cluster a; sh cluster/a/install.sh")
    host.run("export VAULT_ADDR=https://a:8200 VAULT_CACERT=/root/cluster/ca.pem")
    keys = json.loads(host.run("strongroom operator init -key-shares=1 -key-threshold=1 -format=json"))
    host.run(f"strongroom operator unseal {keys['unseal_keys_hex'][0]}; export VAULT_TOKEN={keys['root_token']}")


def test_documented_features_work_under_the_units_restrictions(host):
    search_log = "journalctl -u strongroom -g"
    with host.entered_network(), socket.socket(type=socket.SOCK_DGRAM) as collector:
        collector.bind(("127.0.0.1", AUDIT_PORT))
        collector.settimeout(60)
        start_node_with_plugin(host)
        host.wait(f"{search_log} 'plugin registered'; {search_log} 'worker started'")
        host.run("strongroom secrets enable fake; strongroom write fake/items/a value=1; strongroom read fake/items/a")
        wait_for(lambda: b"fake/items/a" in collector.recv(65_536))
        host.wait("grep -q fake/items/a /var/log/strongroom/audit.log")
        host.run("curl -fsS --unix-socket /run/strongroom/api.sock http://a/v1/sys/health")

        snapshots = "sys/storage/raft/snapshot-auto"
        host.run(
            f"strongroom write {snapshots}/config/hourly interval=1h storage_type=local local_max_space=100000000"
            " path_prefix=/var/lib/strongroom/snapshots"
        )
        host.wait(f'[ "$(strongroom read -field=verified_result {snapshots}/status/hourly)" = good ]')
        host.run("ls /var/lib/strongroom/snapshots/*.snap")

        stall = "pid=$(cat /run/strongroom/server.pid); kill -STOP $pid; sleep 0.3; kill -CONT $pid"
        host.wait(f"{stall}; {search_log} 'event loop stalled'")
        host.run("systemctl reload strongroom")
        host.wait(f"{search_log} 'configuration reloaded'")
        assert host.run("systemctl stop strongroom; systemctl show -P ExecMainStatus strongroom").strip() == "0"
    assert "not permitted" not in host.run("journalctl _UID=$(id -u strongroom)")
