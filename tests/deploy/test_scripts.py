"""The scripts of `deploy/`, run as a shell runs them."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from support.harness.clusters.kv_cluster import running_kv_cluster
from support.servers.server import BINARY, clean_environment

pytestmark = pytest.mark.integration

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"


@pytest.fixture
def programs(tmp_path):
    """Return a directory for the front of PATH, with a fake `vault` that prints its arguments."""
    folder = tmp_path / "bin"
    folder.mkdir()
    (folder / "vault").write_text(
        '#!/bin/sh\n[ "$1" != echo ] || exit 127\necho "$VAULT_DEV_LISTEN_ADDRESS|vault $*"\nexit "${STATUS:-0}"\n'
    )
    (folder / "vault").chmod(0o755)
    return folder


def run(script, *words, programs, **environment):
    searched = f"{programs}:{os.environ['PATH']}"
    variables = {**clean_environment(programs), "PATH": searched, **environment}
    return subprocess.run(
        ["/bin/sh", DEPLOY / script, *words], env=variables, check=False, capture_output=True, text=True, timeout=60
    )


@pytest.mark.parametrize(
    ("words", "command"),
    [
        ([], "vault server -config=/vault/config"),
        (["server"], "vault server -config=/vault/config"),
        (["server", "-dev"], "vault server -config=/vault/config -dev"),
        (["-dev", "-log-level=debug"], "vault server -config=/vault/config -dev -log-level=debug"),
        (["vault", "server", "-config=/tmp/storageconfig.hcl"], "vault server -config=/tmp/storageconfig.hcl"),
        (["status", "-format=yaml"], "vault status -format=yaml"),
        (["read", "secret/a"], "vault read secret/a"),
        (["login"], "vault login"),
        (["-version"], "vault -version"),
        (["--help"], "vault --help"),
    ],
)
def test_entrypoint_maps_arguments_like_the_vault_image(programs, words, command):
    done = run("container/entrypoint.sh", *words, programs=programs)
    assert done.stdout.strip().partition("|")[2] == command, done


def test_entrypoint_runs_other_programs_unchanged(programs):
    assert run("container/entrypoint.sh", "echo", "a b", programs=programs).stdout == "a b\n"


@pytest.mark.parametrize(
    ("name", "interface", "url", "expected"),
    [
        ("REDIRECT", "eth0", "", "http://192.0.2.7:8200"),
        ("CLUSTER", "eth0", "", "https://192.0.2.7:8201"),
        ("REDIRECT", "eth0", "https://[::]:443", "https://192.0.2.7:443"),
        ("REDIRECT", "eth0", "https://without-port", "https://without-port"),
        ("CLUSTER", "missing", "https://one:9201", "https://one:9201"),
        ("CLUSTER", "", "https://one:9201", "https://one:9201"),
    ],
)
def test_entrypoint_advertises_the_first_address_of_an_interface(programs, name, interface, url, expected):
    (programs / "ip").write_text(
        '#!/bin/sh\n[ "$6" = eth0 ] && printf "2: eth0 inet 192.0.2.%s/24 scope global\\n" 7 8'
    )
    (programs / "ip").chmod(0o755)
    variables = {f"VAULT_{name}_INTERFACE": interface, f"VAULT_{name}_ADDR": url}
    result = run("container/entrypoint.sh", "/bin/sh", "-c", f"echo $VAULT_{name}_ADDR", programs=programs, **variables)
    assert result.stdout.strip() == expected
    assert ("no IPv4 address" in result.stderr) == (interface == "missing")


def test_entrypoint_disables_core_dumps(programs):
    assert run("container/entrypoint.sh", "/bin/sh", "-c", "ulimit -Hc", programs=programs).stdout == "0\n"


def test_entrypoint_starts_an_init_process_if_it_is_pid_1(programs):
    as_pid_1 = ["unshare", "--map-root-user", "--pid", "--fork"]
    if shutil.which("unshare") is None or subprocess.run([*as_pid_1, "true"], check=False).returncode:
        pytest.skip("NOT TESTED: a PID namespace cannot be created here")
    (programs / "tini").write_text('#!/bin/sh\necho "init $$"\nshift\n/bin/sh "$@"\nexit $?\n')
    (programs / "tini").chmod(0o755)
    command = [*as_pid_1, "/bin/sh", DEPLOY / "container/entrypoint.sh", "status"]
    environment = {"PATH": f"{programs}:{os.environ['PATH']}"}
    done = subprocess.run(command, env=environment, check=True, capture_output=True, text=True, timeout=60)
    assert done.stdout == "init 1\n|vault status\n"
    assert " tini " in (DEPLOY / "container/Containerfile").read_text()


@pytest.mark.parametrize(("status", "health"), [("0", 0), ("2", 0), ("1", 1)])
def test_healthcheck_passes_when_sealed_and_fails_when_unreachable(programs, status, health):
    assert run("container/healthcheck.sh", programs=programs, STATUS=status).returncode == health


def test_backup_script_saves_verifies_copies_and_timestamps_a_snapshot(tmp_path):
    """The script needs only the policy in its unit file, prunes old backups, and leaves no token behind."""
    unit = (DEPLOY / "systemd/strongroom-backup.service").read_text()
    policy = re.search(r"with this policy: (path .*)", unit)[1]
    folder, credentials, programs = (tmp_path / name for name in ("backups", "credentials", "bin"))
    for directory in (folder, credentials, programs):
        directory.mkdir()
    (programs / "strongroom").symlink_to(BINARY)
    old = folder / "strongroom-20200101T000000Z.snap"
    old.write_text("old")
    os.utime(old, (0, 0))
    (folder / "unrelated.txt").write_text("")
    os.utime(folder / "unrelated.txt", (0, 0))
    with running_kv_cluster(tmp_path / "nodes", 1) as nodes:
        (node,) = nodes
        policy += '\npath "sys/storage/raft/snapshot-verify" { capabilities = ["update"] }'
        assert node.request("PUT", "sys/policies/acl/backup", {"policy": policy}).status == 204
        assert node.request("POST", "sys/auth/approle", {"type": "approle"}).status == 204
        assert node.request("POST", "auth/approle/role/backup", {"token_policies": ["backup"]}).status == 204
        role = node.request("GET", "auth/approle/role/backup/role-id").data["role_id"]
        secret = node.request("POST", "auth/approle/role/backup/secret-id").data["secret_id"]
        (credentials / "role-id").write_text(role + "\n")
        (credentials / "secret-id").write_text(secret + "\n")

        def tokens():
            return len(node.request("LIST", "auth/token/accessors").data["keys"])

        before = tokens()
        done = run(
            "systemd/strongroom-backup.sh",
            programs=programs,
            VAULT_ADDR=node.address,
            CREDENTIALS_DIRECTORY=str(credentials),
            BACKUP_FOLDER=str(folder),
            BACKUP_COPY=f"cp -t {tmp_path}",
            BACKUP_VERIFY="1",
            BACKUP_METRICS=str(tmp_path / "backup.prom"),
        )
        assert done.returncode == 0, done
        assert tokens() == before
    (saved,) = folder.glob("*.snap")
    assert saved.stat().st_mode & 0o777 == 0o600
    assert (tmp_path / saved.name).read_bytes() == saved.read_bytes()
    assert (folder / "unrelated.txt").exists()
    assert re.search(r"^strongroom_backup_success_time \d{10}$", (tmp_path / "backup.prom").read_text(), re.MULTILINE)
    assert secret not in done.stdout + done.stderr


def test_backups_of_one_second_get_their_own_names_and_a_retry_reuses_its_name(tmp_path):
    programs = {
        "strongroom": '[ "$4" != save ] || touch "$5"',
        "date": 'exec /bin/date "$1" "$(echo "$2" | sed s/%Y%m%dT%H%M%S/20300101T000000/)"',
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o700)
    variables = {"CREDENTIALS_DIRECTORY": str(tmp_path), "BACKUP_FOLDER": str(tmp_path), "VAULT_CACERT": "unused"}
    for copy_command, code, count in (("true", 0, 1), ("false", 1, 2), ("true", 0, 2)):
        done = run("systemd/strongroom-backup.sh", programs=tmp_path, BACKUP_COPY=copy_command, **variables)
        assert (done.returncode, len(list(tmp_path.glob("strongroom-*Z.snap")))) == (code, count), done


def test_systemd_accepts_the_unit_files(tmp_path):
    if shutil.which("systemd-analyze") is None:
        pytest.skip("NOT TESTED: there is no systemd-analyze here")
    units = [tmp_path / file.name for file in (DEPLOY / "systemd").glob("strongroom*.*") if file.suffix != ".sh"]
    assert len(units) == 3
    for unit in units:  # their programs are not installed here
        text = (DEPLOY / "systemd" / unit.name).read_text()
        unit.write_text(re.sub(r"^(ExecStart=)\S+", r"\1/bin/true", text, flags=re.MULTILINE))
    done = subprocess.run(
        ["systemd-analyze", "verify", *units], check=False, capture_output=True, text=True, timeout=60
    )
    assert (done.returncode, done.stderr) == (0, "")
    service = tmp_path / "strongroom.service"
    command = ["systemd-analyze", "security", "--offline=true", "--threshold=20", service]
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout[-400:]


def test_sysusers_file_creates_the_service_user(tmp_path):
    if shutil.which("systemd-sysusers") is None:
        pytest.skip("NOT TESTED: there is no systemd-sysusers here")
    (tmp_path / "etc").mkdir()
    command = ["systemd-sysusers", f"--root={tmp_path}", DEPLOY / "systemd/sysusers.conf"]
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    (line,) = (tmp_path / "etc/passwd").read_text().splitlines()
    name, *_, home, shell = line.split(":")
    assert (name, home, shell) == ("strongroom", "/var/lib/strongroom", "/usr/sbin/nologin")
