"""The generated `install.sh`, over SSH on a host with systemd, and the manual's steps that it replaces."""

import io
import shutil
from pathlib import Path

import pytest
from support.harness.manual import PROJECT, find_step
from support.servers.hosts.network import running_network
from support.servers.hosts.virtual_environment import boot_with_virtual_environment
from support.servers.package import build_package

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

LOCAL_UNIT = "/etc/systemd/system/strongroom.service"
PREFIXES = {"deb": "/usr", "tarball": "/usr/local"}


@pytest.fixture
def network(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    generate("-out=out", "a", "b")
    with running_network() as network:
        yield network
    shutil.rmtree(tmp_path / "out")  # copies of the package


@pytest.fixture
def host(network):
    return boot_with_virtual_environment(network, "a")


def generate(*words):
    streams = Streams(io.BytesIO(), io.StringIO(), io.StringIO())
    assert run(["operator", "new-cluster", *words], {"HOME": str(Path.cwd())}, streams, "strongroom") == 0


def install(host, directory="out/a", *, error="", user="root"):
    host.run("rm -rf 'my files'")
    host.upload(Path(directory), "/root/my files")
    code, output = host.try_run(f"sh 'my files/install.sh' {user}@a")
    assert (code, error in output) == (int(bool(error)), True), output
    return output


def read_installed_files(host):
    return {path.name: path.read_bytes() for path in host.path("/etc/strongroom").glob("[!.]*")}


def read_property(host, name):
    return host.run(f"systemctl show -P {name} strongroom").strip()


def wait_for_certificate(host):
    host.wait("openssl s_client -connect a:8200 | openssl x509 | cmp - 'my files/tls.pem'")


def check_runs_package(host, kind):
    unit = host.run(f"realpath {read_property(host, 'FragmentPath')} /etc/systemd/system/*.wants/strongroom.service")
    assert unit.split() == [f"{PREFIXES[kind]}/lib/systemd/system/strongroom.service"] * 2
    assert f"{PREFIXES[kind]}/lib/strongroom/" in host.run(f"readlink /proc/{read_property(host, 'MainPID')}/exe")
    assert host.run("command -v strongroom-diagnose").strip() == f"{PREFIXES[kind]}/bin/strongroom-diagnose"


def test_manual_steps_start_the_node_without_the_script(network):
    host = boot_with_virtual_environment(network, "a", commit=None)
    host.upload(Path("out/a"), "/root/a")
    host.run("""
        ln -s /opt/strongroom/bin/strongroom /usr/local/bin/
        install -D -m 0644 -t /etc/strongroom a/{ca.pem,tls.pem}
        install -m 0600 -t /etc/strongroom a/{server.hcl,tls.key}
        strongroom deploy-files
    """)
    step = find_step(PROJECT / "docs/reference/installation.md", "systemd-sysusers")
    # The diagnosis exits with 2 for warnings: this host cannot lock memory, and its peer does not exist.
    host.run_step(step.substitute({"\nstrongroom-diagnose\n": "\nstrongroom-diagnose || [ $? = 2 ]\n"}))
    assert host.run(f"ps -o user:20= -p {read_property(host, 'MainPID')}").strip() == "strongroom"
    assert "Root Token" in host.run("strongroom operator init -address=https://a:8200 -ca-cert=a/ca.pem")


def test_node_from_pip_is_started_then_reloaded_with_a_new_key(network):
    host = boot_with_virtual_environment(network, "a", commit=None)
    assert "Started a." in install(host)
    pid = read_property(host, "MainPID")
    Path("out/a/tls.key").unlink()
    generate("-out=out", "c")
    install(host)
    wait_for_certificate(host)
    assert read_property(host, "MainPID") == pid
    names = ("server.hcl", "ca.pem", "tls.pem", "tls.key")
    assert read_installed_files(host) == {name: Path("out/a", name).read_bytes() for name in names}
    assert host.run("stat -c %U:%a /etc/strongroom/{server.hcl,tls.key}").split() == ["strongroom:400"] * 2


@pytest.mark.parametrize(("kind", "other_kind"), [("deb", "tarball"), ("tarball", "deb")])
def test_package_is_installed_once_through_sudo_and_keeps_its_own_unit(network, kind, other_kind):
    host = network.boot("a", "trixie")
    host.run(
        "useradd -m admin; cp -r .ssh ~admin; chown -R admin ~admin\n"
        "printf 'Defaults umask=077\\nadmin ALL=NOPASSWD: ALL\\n' > /etc/sudoers.d/admin"
    )
    generate("-out=out", f"-package={build_package(kind)}")
    assert "install.sh:" not in install(host, user="admin")
    check_runs_package(host, kind)

    current = host.path(f"{PREFIXES[kind]}/lib/strongroom/current")
    build = current.readlink()
    host.run(f"cp {read_property(host, 'FragmentPath')} {LOCAL_UNIT}")
    with Path("out/a/strongroom.service").open("a") as unit:
        unit.write("[Service]\nNice=3\n")
    output = install(host)
    assert "hides the package's unit" in output
    assert "'systemctl edit strongroom': Nice=3\n" in output
    assert current.readlink() == build

    generate("-out=out", f"-package={build_package(other_kind)}")
    install(host, error="this host has the")


@pytest.mark.parametrize("kind", PREFIXES)
def test_package_replaces_a_virtual_environment_at_the_next_restart(host, kind):
    install(host)
    pid = read_property(host, "MainPID")
    generate("-out=out", f"-package={build_package(kind)}")
    install(host)
    assert read_property(host, "MainPID") == pid
    for name in ("strongroom.service", "strongroom-diagnose"):
        assert host.path(f"/opt/strongroom/{name}").read_text() == Path("out/a", name).read_text()
    host.reboot()
    check_runs_package(host, kind)


def test_missing_or_truncated_package_configures_nothing(network):
    host = network.boot("a")
    install(host, error="-package=FILE")
    for kind, name in (("tarball", "strongroom.tar.gz"), ("deb", "strongroom.deb")):
        Path("out/a/strongroom.tar.gz").unlink(missing_ok=True)
        Path("out/a", name).write_bytes(build_package(kind).read_bytes()[:2_000_000])
        install(host, error="the package was not installed")
    Path("out/a/strongroom.tar.gz").touch()
    install(host, error="two packages")
    assert not host.path("/etc/strongroom").exists()


@pytest.mark.parametrize("file", ["strongroom.deb", "strongroom.tar.gz"])
def test_other_product_is_rejected_and_older_release_is_skipped(host, file):
    def add_package(name):
        host.run(
            f"mkdir -p {name}-0.5.0/DEBIAN\n"
            f"printf 'Package: {name}\\nVersion: 0.5.0\\nArchitecture: all\\n' > {name}-0.5.0/DEBIAN/control\n"
            f"dpkg-deb --build {name}-0.5.0 strongroom.deb; tar -czf strongroom.tar.gz {name}-0.5.0"
        )
        shutil.copy(host.path(f"/root/{file}"), "out/a")

    add_package("vault")
    install(host, error="not a package of Strongroom")
    add_package("strongroom")
    assert "older than the installed version" in install(host)
    assert read_property(host, "FragmentPath") == LOCAL_UNIT


def test_needrestart_exclusion_is_installed_and_keeps_the_operators_additions(host):
    exclusion = host.path("/etc/needrestart/conf.d/strongroom.conf")
    install(host)
    assert exclusion.read_text() == Path("out/a/needrestart.conf").read_text()
    exclusion.write_text("edited")
    install(host)
    assert exclusion.read_text() == "edited"


@pytest.mark.parametrize(("steps", "has_new_key"), [("trust use", True), ("trust use retire", False)])
def test_new_root_ca_is_installed_if_the_old_one_or_the_key_stays(host, steps, has_new_key):
    install(host)
    if has_new_key:
        Path("out/a/tls.key").unlink()
    for step in steps.split():
        generate("-out=out", f"-rotate-ca={step}")
    install(host)
    wait_for_certificate(host)


def test_failed_diagnosis_prevents_the_start_and_the_reload(host):
    break_configuration = "mkdir -p /etc/strongroom; echo '{' > /etc/strongroom/site.hcl"
    host.run(break_configuration)
    install(host, error="not loaded")
    assert read_property(host, "ActiveState") == "inactive"
    host.run("rm /etc/strongroom/site.hcl")
    install(host)
    host.run(break_configuration)
    install(host, error="not loaded")
    assert "pid=0" in read_property(host, "ExecReload")


def test_files_of_another_node_or_cluster_are_rejected(host):
    install(host)
    files = read_installed_files(host)
    generate("-out=other", "a")
    install(host, "out/b", error="another node")
    install(host, "other/a", error="another CA and key")
    assert read_installed_files(host) == files


def test_file_that_was_edited_on_the_host_is_not_overwritten(host):
    install(host)
    for name in (LOCAL_UNIT, "/etc/strongroom/tls.pem", "/etc/strongroom/server.hcl"):
        host.run(f"echo '# edited' >> {name}")
        install(host, error=f"{name} was edited on this host")
        assert host.path(name).read_text().endswith("# edited\n")
