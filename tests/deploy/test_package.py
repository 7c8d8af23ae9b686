"""The files of `make package` work on hosts with systemd, without Python or a network, as "Install" describes."""

import json
import re
import subprocess

import pytest
from support.harness.clients import template_signatures
from support.harness.manual import PROJECT, read_steps
from support.servers.hosts.network import running_network
from support.servers.package import build_package, build_packages

from packager.commands import GLIBC_MINOR_MIN
from packager.conda import PYTHON_VERSION, read_lock

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

INSTALL_STEPS = {
    kind: read_steps(PROJECT / "docs/operations/install.md", heading)[0]
    for kind, heading in (("deb", "Install the Debian package"), ("tarball", "Install the tarball"))
}
START_NODE = """mkdir /etc/strongroom
cat > /etc/strongroom/server.hcl <<END
ui = true
workers = 1
disable_mlock = true
api_addr = "https://127.0.0.1:8200"
cluster_addr = "https://127.0.0.1:8201"
storage "raft" { path = "/var/lib/strongroom" }
listener "tcp" {
  address = "127.0.0.1:8200"
  tls_cert_file = "/usr/local/share/ca-certificates/company.crt"
  tls_key_file = "/etc/strongroom/tls.key"
}
END
openssl req -x509 -newkey ed25519 -nodes -subj /CN=company -addext subjectAltName=IP:127.0.0.1 \\
  -keyout /etc/strongroom/tls.key -out /usr/local/share/ca-certificates/company.crt
chown strongroom /etc/strongroom/*
systemctl enable --now strongroom
"""
# A later version, without two parts that a node loads late.
BUILD_LATER_DEB = """dpkg-deb --raw-extract strongroom_*.deb later
(cd later/usr/lib/strongroom/unpacked; echo 99.0 > VERSION; cd lib/python*/site-packages
 sed -i 's/^Version: .*/Version: 99.0/' strongroom-*/METADATA ~/later/DEBIAN/control
 rm -r strongroom_node/manual strongroom_node/engines/totp)
dpkg-deb -Znone --build later later.deb
"""
READ_MANUAL = "curl -sSf https://127.0.0.1:8200/ui/manual/operations/install.html"
READ_PID = "systemctl show --property=MainPID --value strongroom"


@pytest.fixture
def network():
    with running_network() as network:
        yield network


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tree")
    subprocess.run(["tar", "-xzf", build_package("tarball"), "-C", directory, "--strip-components=1"], check=True)
    return directory


def install_package(network, release, kind):
    host = network.boot("one.example.com", release=release)
    assert host.try_run("command -v python3")[0]
    host.upload(build_package(kind), f"/root/{build_package(kind).name}")
    assert "Warning" not in host.run(f"umask 077\n{INSTALL_STEPS[kind].commands}umask 022")
    assert host.try_run("systemctl is-active strongroom; true")[1].strip() == "inactive"
    assert host.try_run("systemctl is-enabled strongroom")[1].strip() == "disabled"
    assert host.path("/etc/needrestart/conf.d/strongroom.conf").exists()
    return host


def start_node(host):
    """Start a node with a certificate that only the host's CA store makes trusted, and store a secret."""
    host.run(START_NODE)
    assert "certificate" in host.try_run("strongroom status")[1]
    host.run("update-ca-certificates")
    keys = json.loads(host.run("strongroom operator init -key-shares=1 -key-threshold=1 -format=json"))
    host.run(
        f"export VAULT_TOKEN={keys['root_token']} KEY={keys['unseal_keys_hex'][0]}; strongroom operator unseal $KEY"
    )
    host.wait("strongroom write cubbyhole/a value=stored")


def restart_node(host):
    host.run("systemctl restart strongroom; strongroom operator unseal $KEY")
    host.wait("strongroom read -field=value cubbyhole/a | grep -x stored")


@pytest.mark.parametrize(
    ("release", "kind", "prefix"), [("trixie", "deb", "/usr"), ("bookworm", "tarball", "/usr/local")]
)
def test_reinstallation_keeps_a_build_only_while_its_node_runs(network, release, kind, prefix):
    host = install_package(network, release, kind)
    start_node(host)
    assert host.try_run("strongroom-diagnose")[0] in (0, 2)
    host.run("systemd-analyze verify --man=no strongroom-backup.service strongroom-backup.timer")
    assert "Nothing was restarted" in host.run(INSTALL_STEPS[kind].commands)
    host.run("strongroom secrets enable totp")
    restart_node(host)

    host.run(f"systemctl stop strongroom; cp {prefix}/lib/systemd/system/strongroom.service /etc/systemd/system")
    assert "/etc/systemd/system/strongroom.service hides" in host.run(INSTALL_STEPS[kind].commands)
    assert len(host.run(f"ls {prefix}/lib/strongroom/builds").split()) == 1


def test_node_survives_an_upgrade_and_a_purge_of_its_package(network):
    host = install_package(network, "bookworm", "deb")
    assert not host.run("dpkg --verify strongroom").strip()
    start_node(host)
    pid = host.run(READ_PID)

    host.run(BUILD_LATER_DEB + "dpkg -i later.deb")
    assert "strongroom 99.0" in host.run("strongroom version")
    host.run("strongroom secrets enable totp")

    host.run("dpkg --purge strongroom; systemctl reload strongroom")
    host.wait(READ_MANUAL)
    find_worker = f"pgrep -P {pid.strip()} -f strongroom_node.workers"
    worker = int(host.run(find_worker))
    host.run(f"kill -KILL {worker}")
    host.wait(f"{find_worker} | grep -vx {worker}")
    assert host.path("/etc/needrestart/conf.d/strongroom.conf").exists()

    host.run(INSTALL_STEPS["deb"].commands)
    assert host.run(READ_PID) == pid
    assert not host.path("/run/systemd/system/strongroom.service").exists()
    restart_node(host)
    host.run(
        "systemctl stop strongroom; dpkg --purge strongroom; test ! -e /usr/lib/strongroom; ls /var/lib/strongroom/*"
    )


def test_tarball_serves_a_user_who_is_not_root(network):
    host = network.boot("one.example.com", release="trixie")
    host.run("useradd --create-home --shell /bin/bash user")
    host.upload(build_package("tarball"), f"/home/user/{build_package('tarball').name}")
    install = INSTALL_STEPS["tarball"].commands
    host.path("/home/user/script").write_text(f"""{install}
export PATH=~/.local/bin:$PATH VAULT_ADDR=http://127.0.0.1:8200 PYTHONHOME=/missing
echo 'import os; os._exit(1)' | install -D /dev/stdin ~/.local/lib/python{PYTHON_VERSION}/site-packages/user.pth
strongroom server -dev > log 2>&1 &
timeout 120 sh -c 'until strongroom kv put secret/a value=stored; do sleep 1; done'
{install}
strongroom secrets enable totp
strongroom run -path=secret/a -- env
kill $!
""")
    output = host.run("su - user -c 'bash -e script'")
    assert "value=stored" in output
    assert "SSL_CERT" not in output


def test_build_that_does_not_run_is_not_activated_and_plugins_outlive_a_build(tree, tmp_path):
    base = tmp_path / "prefix/lib/strongroom"
    (base / "python-plugins").mkdir(parents=True)
    (base / "python-plugins/own_plugin.py").touch()
    subprocess.run([tree / "install", "prefix"], cwd=tmp_path, check=True)
    subprocess.run(["cp", "-al", tree, tmp_path / "broken"], check=True)
    (tmp_path / "broken/bin/python3").unlink()
    for prefix, message in (("prefix", "was not activated"), ("a b", "cannot contain spaces"), ("--prefix=a", "Usage")):
        result = subprocess.run(["broken/install", prefix], cwd=tmp_path, capture_output=True, text=True, check=False)
        assert result.returncode
        assert message in result.stderr
    assert len(list((base / "builds").iterdir())) == 1
    extras = "aiobotocore.session, azure.identity, google.auth, obstore, pkcs11, pymongo"
    subprocess.run([base / "current/python", "-c", f"import own_plugin, {extras}"], check=True)


def test_sbom_lists_the_installed_versions_which_are_locked_and_have_licenses(tree):
    subprocess.run(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=build_packages(), check=True)
    assert build_package("sbom").read_bytes() == (tree / "sbom.cdx.json").read_bytes()
    components = json.loads(build_package("sbom").read_text())["components"]
    listed = {f"{component['name']}=={component['version']}" for component in components}
    wheels = subprocess.check_output([tree / "python", "-m", "pip", "freeze", "--exclude=strongroom"], text=True)
    installed = set(wheels.lower().replace("_", "-").split())
    assert installed <= set((PROJECT / "requirements/image.lock").read_text().split())
    assert listed == installed | {f"{package.name}=={package.version}" for package in read_lock("linux-64")}
    script = "import ssl, sys; print(f'python=={sys.version.split()[0]} openssl=={ssl.OPENSSL_VERSION.split()[1]}')"
    assert listed.issuperset(subprocess.check_output([tree / "python", "-c", script], text=True).split())
    licensed = {path.parent.name.lower().replace("_", "-") for path in tree.glob("licenses/*/*")}
    assert licensed == {"strongroom", *(component["name"] for component in components)}


def test_template_functions_have_the_same_signatures_in_the_stripped_bytecode(tree):
    script = "from strongroom_storage.listing import __doc__; assert not __doc__"
    subprocess.run([tree / "python", "-c", script], check=True)
    output = subprocess.check_output([tree / "python", template_signatures.__file__], text=True)
    assert output.splitlines() == template_signatures.SIGNATURES


def test_notice_has_a_license_of_each_library_inside_a_wheel(tree):
    notice = (tree / "licenses/NOTICE").read_text()
    included = set(re.findall(r"^===== (\S+) =====$", notice, re.MULTILINE))
    wheels = json.loads((tree / "sbom.cdx.json").read_text())["components"]
    declared = [
        (library["name"], entry.get("expression") or entry["license"]["id"])
        for wheel in wheels
        for library in wheel.get("components", ())
        for entry in library.get("licenses", ())
    ]
    assert declared
    for name, expression in declared:
        for choice in re.split(" AND | WITH ", expression):
            assert included & set(re.findall(r"[\w.-]+", choice)), (name, expression)
            if re.search("GPL|MPL", choice) and " OR " not in choice:
                assert f"/{name}\n" in notice, f"the notice lacks the source of {name}"
            if re.search("MIT|BSD|ISC", choice) and " OR " not in choice and not any(tree.glob(f"licenses/*/*/{name}")):
                assert f"\n    {name} " in notice, f"the notice lacks the copyright of {name}"
    (standard_library,) = tree.glob("lib/python3.*")
    assert f"Software incorporated in Python {standard_library.name.removeprefix('python')} " in notice


def test_binaries_need_only_the_documented_libraries_of_the_host(tree):
    binaries = [tree / "bin/python3", *tree.rglob("*.so"), *tree.rglob("*.so.*")]
    headers = subprocess.check_output(["objdump", "--private-headers", *binaries], text=True)
    assert max(map(int, re.findall(r"GLIBC_2\.(\d+)", headers))) <= GLIBC_MINOR_MIN
    needed = set(re.findall(r"NEEDED +(\S+)", headers)) - {path.name for path in binaries}
    assert not [name for name in needed if not re.match(r"ld-linux|lib(c|dl|gcc_s|m|pthread|rt|stdc\+\+|util)\.", name)]
