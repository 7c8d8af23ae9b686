"""The generated `install.sh`, on a host that is a directory. `test_new_cluster.py` runs it with a real server."""

import io
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support.servers.hosts.namespaces import install_program

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the script needs GNU coreutils")

ETC = Path("host/etc/strongroom")
FAKE_PROGRAMS = {
    "id": "echo 0",
    "ssh": 'shift 2; exec sh -c "$*"',
    "install": '[ "$3" != -o ] || { mode=$2; shift 6; set -- -m "$mode" "$@"; }; command -p install "$@"',
    "systemd-sysusers": 'test -s "$1"',
    "systemd-run": 'exit "$DIAGNOSE_CODE"',
    "systemctl": 'case $1 in is-active) test -s "$ACTIONS";; enable|reload) echo "$1" >> "$ACTIONS";; esac',
}


def generate(*words):
    streams = Streams(io.BytesIO(), io.StringIO(), io.StringIO())
    assert run(["operator", "new-cluster", *words], {"HOME": str(Path.cwd())}, streams, "strongroom") == 0


def read_installed_files():
    return {path.name: path.read_bytes() for path in ETC.glob("[!.]*")}


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that runs a node's script over SSH, and returns all of systemd's actions so far."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "fsync", lambda _: None)
    for name, script in FAKE_PROGRAMS.items():
        install_program(tmp_path, name, script)
    for name in ("opt/strongroom", "usr/local/bin", "run/systemd/system"):
        Path("host", name).mkdir(parents=True)
    install_program(Path("host/opt/strongroom"), "strongroom", "")
    actions = tmp_path / "actions"
    actions.touch()
    generate("-out=out", "a", "b")

    def run_script(directory, *, diagnose_code=0, error=""):
        diagnose = Path(directory, "strongroom-diagnose")
        diagnose.write_text(diagnose.read_text().replace("=/run/", "=$ROOT/run/"))
        script = Path(directory, "install.sh")
        script.write_text(re.sub(r"(?<=[ =])(?=/(?:etc|usr|opt)/)", "$ROOT", script.read_text()))
        variables = {
            "PATH": f"{tmp_path}/bin:{os.defpath}",
            "ROOT": str(tmp_path / "host"),
            "ACTIONS": str(actions),
            "DIAGNOSE_CODE": str(diagnose_code),
        }
        result = subprocess.run(["sh", script, "root@a"], env=variables, capture_output=True, text=True, check=False)
        assert (result.returncode, error in result.stderr) == (int(bool(error)), True), result.stderr
        return actions.read_text().split()

    return run_script


def test_node_is_started_then_reloaded_with_a_new_key(install):
    assert install("out/a") == ["enable"]
    Path("out/a/tls.key").unlink()
    generate("-out=out", "c")
    assert install("out/a", diagnose_code=2) == ["enable", "reload"]
    names = ("server.hcl", "ca.pem", "tls.pem", "tls.key")
    assert read_installed_files() == {name: Path("out/a", name).read_bytes() for name in names}
    assert {(ETC / name).stat().st_mode & 0o777 for name in ("server.hcl", "tls.key")} == {0o400}


def test_needrestart_exclusion_is_installed_and_keeps_the_operators_additions(install):
    exclusion = Path("host/etc/needrestart/conf.d/strongroom.conf")
    install("out/a", diagnose_code=1, error="not loaded")
    assert exclusion.read_text() == Path("out/a/needrestart.conf").read_text()
    exclusion.write_text("edited")
    install("out/a")
    assert exclusion.read_text() == "edited"


def test_changed_ca_file_is_installed_if_the_key_stays(install):
    install("out/a")
    generate("-out=other", "a")
    Path("out/a/ca.pem").write_text(Path("out/ca.pem").read_text() + Path("other/ca.pem").read_text())
    assert install("out/a") == ["enable", "reload"]


def test_failed_diagnosis_prevents_the_start_and_the_reload(install):
    assert install("out/a", diagnose_code=1, error="not loaded") == []
    install("out/a")
    assert install("out/a", diagnose_code=1, error="not loaded") == ["enable"]


@pytest.mark.parametrize(("directory", "message"), [("out/b", "another node"), ("other/a", "another CA and key")])
def test_files_of_another_node_or_cluster_are_rejected(install, directory, message):
    install("out/a")
    files = read_installed_files()
    generate("-out=other", "a")
    assert install(directory, error=message) == ["enable"]
    assert read_installed_files() == files


def test_file_that_was_edited_on_the_host_is_not_overwritten(install):
    install("out/a")
    (ETC / "tls.pem").write_text("edited")
    install("out/a", error="was edited on this host")
    assert (ETC / "tls.pem").read_text() == "edited"
