"""An update of the host's packages neither restarts a node nor stops it from serving."""

import os
import re
import shutil
import signal
import ssl  # noqa: F401 -- maps libssl, whose path the tests need
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest
from support.harness.clusters.kv_cluster import running_kv_cluster
from support.harness.clusters.workers import workers
from support.harness.manual import PROJECT
from support.servers.debian import package
from support.servers.hosts.namespaces import ISOLATE, install_program

pytestmark = pytest.mark.slow

OUR_UNITS = ["strongroom", "strongroom-agent", "strongroom-backup", "strongroom-proxy", "strongroom@one", "vault"]
OTHER_UNITS = ["my-strongroom", "strongroomer", "vaultwarden"]

# needrestart sees only this script's processes. The fake systemctl reports their units, and records the restarts.
NEEDRESTART_SCRIPT = """
package=$1 library=$2 python=$3; shift 3
mount -n -t tmpfs tmpfs /run; mkdir -p /run/systemd/system
mkdir etc work; mount -n -t overlay overlay -o lowerdir=/etc,upperdir=etc,workdir=work /etc
rm -rf /etc/needrestart; cp -r needrestart /etc/needrestart
mkdir /etc/lib; cp "$library" /etc/lib/libssl.so.3
for unit; do
    LD_PRELOAD=/etc/lib/libssl.so.3 LD_LIBRARY_PATH=${library%/*} \\
        "$python" -c 'import ssl, time; print(flush=True); time.sleep(600)' > "$unit.ready" &
    echo "$unit" > "$!.unit"
    until [ -s "$unit.ready" ]; do sleep 0.05; done
done
cp "$library" /etc/lib/new; mv /etc/lib/new /etc/lib/libssl.so.3
perl "$package/usr/sbin/needrestart" -l -r a -u NeedRestart::UI::stdio
true # keeps this shell as the parent of the services
"""
FAKE_SYSTEMCTL = """for last; do :; done
case "$*" in
    *status*) echo "* $(cat "$DIRECTORY/$last.unit").service - a service";;
    restart*) shift; printf '%s\\n' "$@" >> "$DIRECTORY/restarted";;
esac"""

SERVER_PROGRAM = """#!/bin/sh
export LD_PRELOAD={directory}/lib/libssl.so.3 LD_LIBRARY_PATH={libraries} VAULT_WORKERS=1
exec {directory}/venv/bin/python -c '
import sys
from strongroom_node.cli.main import main
from strongroom_node.server import replaced_files
replaced_files.CHECK_INTERVAL_SECONDS = 0.2
sys.exit(main())' "$@"
"""


def find_libssl():
    """Return this Python's library. The tests preload a copy, because a run path would override a search path."""
    match = re.search(r"(?m) (/\S*/libssl\.so\.3)$", Path("/proc/self/maps").read_text())
    if match is None:
        pytest.skip("NOT TESTED: this Python links OpenSSL statically")
    return Path(match[1])


@pytest.mark.parametrize("has_exclusion", [False, True])
def test_needrestart_restarts_our_units_only_without_the_exclusion(tmp_path, has_exclusion):
    if os.geteuid() or subprocess.call([*ISOLATE, "true"]):
        pytest.skip("NOT TESTED: an isolated needrestart needs root and namespaces")
    needrestart = package("needrestart")
    shutil.copytree(needrestart.path("/etc/needrestart"), tmp_path / "needrestart")
    exclusion = tmp_path / "needrestart/conf.d/strongroom.conf"
    exclusion.unlink(missing_ok=True)
    if has_exclusion:
        shutil.copy(PROJECT / "deploy/systemd/needrestart.conf", exclusion)
    install_program(tmp_path, "systemctl", FAKE_SYSTEMCTL)
    modules = [needrestart.path("/usr/share/perl5"), *needrestart.root.glob("usr/lib/*/perl5/*")]
    variables = {"PATH": f"{tmp_path}/bin:{os.defpath}", "PERL5LIB": ":".join(map(str, modules)), "DIRECTORY": tmp_path}
    arguments = [needrestart.root, find_libssl(), sys.executable, *OUR_UNITS, *OTHER_UNITS]
    command = [*ISOLATE, "--cgroup", "sh", "-ec", NEEDRESTART_SCRIPT, "sh", *arguments]
    result = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")

    restarted = {unit.removesuffix(".service") for unit in (tmp_path / "restarted").read_text().split()}
    assert restarted == {*OTHER_UNITS, *(() if has_exclusion else OUR_UNITS)}
    deferred = re.findall(r"restart (\S+)\.service", result.stdout.partition("Service restarts being deferred")[2])
    assert sorted(deferred) == (sorted(OUR_UNITS) if has_exclusion else [])


def test_node_keeps_serving_when_its_library_is_replaced_and_its_interpreter_removed(tmp_path):
    library = tmp_path / "lib/libssl.so.3"
    library.parent.mkdir()
    shutil.copy(find_libssl(), library)
    venv.create(tmp_path / "venv", symlinks=True)
    (site_packages,) = tmp_path.glob("venv/lib/python*/site-packages")
    (site_packages / "tests.pth").write_text(f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})\n")
    program = tmp_path / "strongroom"
    program.write_text(SERVER_PROGRAM.format(directory=tmp_path, libraries=find_libssl().parent))
    program.chmod(0o700)

    with running_kv_cluster(tmp_path / "nodes", 1, binary=program) as cluster:
        (node,) = cluster
        cluster.eventually(lambda: workers(node), "a worker serves")
        snapshot = cluster.root(node, "GET", "sys/storage/raft/snapshot").raw

        def verify_snapshot():
            return node.request("POST", "sys/storage/raft/snapshot-verify", snapshot, seconds=120).data["result"]

        assert "an update replaced" not in node.log
        library.unlink()
        shutil.copy(find_libssl(), library)
        cluster.eventually(lambda: "still uses: files=libssl.so.3" in node.log, "the node reports the update")
        (old_worker,) = workers(node)
        os.kill(old_worker, signal.SIGKILL)
        cluster.eventually(lambda: set(workers(node)) - {old_worker}, "a new worker serves")
        cluster.root(node, "POST", "sys/mounts/transit", {"type": "transit"})  # imported on first use
        cluster.root(node, "POST", "transit/keys/a")
        assert verify_snapshot() == "good"

        shutil.rmtree(tmp_path / "venv/bin")
        os.kill(*workers(node), signal.SIGKILL)
        cluster.eventually(lambda: "worker not started" in node.log, "no worker can start")
        node.put("a", key="value")
        assert (node.get("a"), cluster.health(node), verify_snapshot()) == ({"key": "value"}, 200, "not_verified")
    assert node.process.returncode == 0
