"""Our SSH certificates against OpenSSH: `ssh-keygen` parses them, and `sshd` and `ssh` trust them."""

import getpass
import os
import pwd
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import hvac
import pytest
from support.harness.manual import PROJECT, Step, find_step, read_steps, run_on_dev_server, run_steps
from support.servers import debian
from support.servers.server import BINARY, Server

KEYGEN, SSH = shutil.which("ssh-keygen"), shutil.which("ssh")
# Only root's sshd can log in other users, but it needs system directories. So it runs as an unprivileged user.
IS_ROOT = os.getuid() == 0
USER = "nobody" if IS_ROOT else getpass.getuser()
DROP = "setpriv --reuid=nobody --regid=nogroup --clear-groups " if IS_ROOT else ""
ACCEPTED = f"Accepted publickey for {USER}"

pytestmark = pytest.mark.skipif(not (KEYGEN and SSH), reason="NO OpenSSH ON THIS MACHINE: certificates were not tried")

Write = Callable[..., dict[str, Any]]


@pytest.fixture
def mount(unique: Callable[[str], str]) -> str:
    return unique("ssh")


@pytest.fixture
def write(root: hvac.Client, mount: str) -> Iterator[Write]:
    """Return a function that writes to a new SSH mount."""
    root.sys.enable_secrets_engine("ssh", path=mount)

    def send(path: str, **fields: Any) -> dict[str, Any]:
        response = root.write_data(f"{mount}/{path}", data=fields)
        return response["data"] if isinstance(response, dict) else {}

    yield send
    root.sys.disable_secrets_engine(mount)


@pytest.fixture
def folder() -> Iterator[Path]:
    """Provide a directory that the unprivileged user can read, unlike pytest's directories."""
    with tempfile.TemporaryDirectory(prefix="openssh-") as directory:
        Path(directory).chmod(0o755)
        yield Path(directory)


def run(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(arguments, capture_output=True, text=True, timeout=30, check=False, stdin=subprocess.DEVNULL)


def new_key(path: Path, kind: str) -> str:
    result = run(str(KEYGEN), "-q", "-t", kind, "-N", "", "-C", "me@home", "-f", path)
    assert result.returncode == 0, result.stderr
    return path.with_name(path.name + ".pub").read_text()


@pytest.mark.parametrize("ca_key_type", ["ed25519", "ec", "ssh-rsa"])
@pytest.mark.parametrize("kind", ["ed25519", "ecdsa", "rsa"])
def test_ssh_keygen_parses_a_signed_certificate(write: Write, folder: Path, ca_key_type: str, kind: str) -> None:
    write(
        "config/ca", generate_signing_key=True, key_type=ca_key_type, key_bits=2048 if ca_key_type == "ssh-rsa" else 0
    )
    signers = ("default", "rsa-sha2-512") if ca_key_type == "ssh-rsa" else ("default",)
    public = new_key(folder / "key", kind)
    for signer in signers:
        write(
            "roles/r",
            key_type="ca",
            allow_user_certificates=True,
            allowed_users="*",
            algorithm_signer=signer,
            default_critical_options={"force-command": "/bin/date", "verify-required": ""},
            default_extensions={"permit-pty": "", "login@example.com": "ann"},
        )
        signed = write("sign/r", public_key=public, valid_principals="bob,ann", ttl="1h")
        (folder / "cert.pub").write_text(signed["signed_key"])
        text = run(str(KEYGEN), "-L", "-f", folder / "cert.pub").stdout
        assert "user certificate" in text
        assert f"Serial: {int(signed['serial_number'], 16)}\n" in text
        assert re.search(r'Key ID: "vault-token-[0-9a-f]{64}"', text)
        assert re.search(r"Principals: \n\s+ann\n\s+bob\n", text)
        assert re.search(r"Critical Options: \n\s+force-command /bin/date\n\s+verify-required\n", text)
        assert "permit-pty" in text
        assert "login@example.com UNKNOWN OPTION" in text
        if ca_key_type == "ssh-rsa":
            assert f"(using {'rsa-sha2-256' if signer == 'default' else signer})" in text


class Host:
    """An sshd with a host certificate that the client trusts. It communicates through a pipe and opens no port."""

    def __init__(self, write: Write, directory: Path) -> None:
        self._sshd = debian.package("sshd")
        self._directory = directory
        ca_key = write("config/ca", generate_signing_key=True, key_type="ed25519")["public_key"]
        write("roles/user", key_type="ca", allow_user_certificates=True, allowed_users="*")
        domains = {"allowed_domains": "example.com", "allow_subdomains": True}
        write("roles/host", key_type="ca", allow_host_certificates=True, **domains)
        host = write("issue/host", key_type="ed25519", cert_type="host", valid_principals="h.example.com")
        self._write_identity("host", host)
        if IS_ROOT:
            shutil.chown(directory / "host", USER)
        (directory / "trusted.pub").write_text(ca_key)
        (directory / "known").write_text(f"@cert-authority *.example.com {ca_key}")
        (directory / "sshd.conf").write_text(
            f"HostKey {directory}/host\nHostCertificate {directory}/host-cert.pub\n"
            f"TrustedUserCAKeys {directory}/trusted.pub\nAuthorizedKeysFile none\n"
            "StrictModes no\nUsePAM yes\nPasswordAuthentication no\nPidFile none\nKexAlgorithms curve25519-sha256\n"
        )

    def _write_identity(self, name: str, issued: dict[str, Any]) -> None:
        (self._directory / name).touch(0o600)
        (self._directory / name).write_text(issued["private_key"])
        (self._directory / f"{name}-cert.pub").write_text(issued["signed_key"])

    def log_in(self, issued: dict[str, Any], alias: str = "h.example.com") -> str:
        """Log in with an issued key, and return what ssh and sshd logged."""
        self._write_identity("user", issued)
        libraries = f"env LD_LIBRARY_PATH={self._sshd.environment.get('LD_LIBRARY_PATH', '')}"
        options = {
            "ProxyCommand": f"{DROP}{libraries} {self._sshd.program} -i -e -f {self._directory}/sshd.conf",
            "HostKeyAlias": alias,
            "UserKnownHostsFile": f"{self._directory}/known",
            "StrictHostKeyChecking": "yes",
            "IdentityFile": f"{self._directory}/user",
            "IdentitiesOnly": "yes",
            "BatchMode": "yes",
        }
        option_arguments = [word for name, value in options.items() for word in ("-o", f"{name}={value}")]
        return run(str(SSH), "-F", "none", *option_arguments, f"{USER}@host", "true").stderr


def test_openssh_accepts_signed_user_and_host_certificates(write: Write, folder: Path) -> None:
    host = Host(write, folder)
    issued = write("issue/user", key_type="ec", valid_principals=USER)
    accepted = host.log_in(issued)
    assert ACCEPTED in accepted, accepted
    assert "ID vault-token-" in accepted
    assert "Permission denied" in host.log_in(write("issue/user", key_type="ec", valid_principals="somebody-else"))
    assert "Host key verification failed" in host.log_in(issued, "h.example.org")


def install_ssh_wrapper(directory: Path) -> None:
    """Write `bin/ssh`, which reaches a piped sshd for every host, and types `tty` into its session.

    The real `ssh` ignores HOME, so the wrapper names the user's key.
    """
    sshd = debian.package("sshd")
    new_key(directory / "host", "ed25519")
    launcher = ""
    if IS_ROOT:  # `nobody` cannot log in, so sshd gets a user database of its own
        shutil.chown(directory / "host", USER)
        (directory / "passwd").write_text(f"ubuntu:x:{pwd.getpwnam(USER).pw_uid}:65534::/:/bin/sh\n")
        # Without the group `tty`, sshd gives a terminal to the user's own group, which needs no privilege.
        (directory / "group").write_text("nogroup:x:65534:\n")
        mounts = " && ".join(f"mount --bind {directory}/{name} /etc/{name}" for name in ("passwd", "group"))
        launcher = f"""unshare --mount sh -c '{mounts} && exec "$@"' sh {DROP}"""
    (directory / "sshd.conf").write_text(
        f"HostKey {directory}/host\nTrustedUserCAKeys {directory}/trusted.pub\nAuthorizedKeysFile none\n"
        "StrictModes no\nPasswordAuthentication no\nPidFile none\nPermitUserRC no\n"
    )
    libraries = f"env LD_LIBRARY_PATH={sshd.environment.get('LD_LIBRARY_PATH', '')}"
    (directory / "ssh.conf").write_text(
        f"ProxyCommand {launcher}{libraries} {sshd.program} -i -e -f {directory}/sshd.conf\n"
        f"IdentityFile {directory}/.ssh/id_ed25519\nIdentityAgent none\nUserKnownHostsFile {directory}/known\n"
        "StrictHostKeyChecking accept-new\nBatchMode yes\nRequestTTY force\n"
    )
    (directory / "bin").mkdir()
    (directory / "bin/ssh").write_text(f"#!/bin/sh\necho 'tty; exit' | {SSH} -F {directory}/ssh.conf \"$@\"\n")
    (directory / "bin/ssh").chmod(0o755)


@pytest.mark.integration
def test_documented_certificates_open_a_terminal(folder: Path) -> None:
    page = PROJECT / "docs/reference/engines/ssh.md"
    install_ssh_wrapper(folder)
    (folder / ".ssh").mkdir()
    new_key(folder / ".ssh/id_ed25519", "ed25519")
    user = {} if IS_ROOT else {"ubuntu": USER}
    steps = [
        Step("PATH=$PWD/bin:$PATH\n"),
        find_step(page, "secrets enable").substitute(user),
        find_step(page, "/public_key").substitute({"/etc/ssh/": ""}),
        Step("ssh ubuntu@web-1 || true\n", "... Permission denied ...").substitute(user),
        find_step(page, "strongroom ssh").substitute(user).expect("... /dev/pts/..."),
        find_step(page, "signed_key").substitute(user).expect("... /dev/pts/..."),
    ]
    run_on_dev_server(steps, folder, {"no_proxy": "127.0.0.1"})


def test_sshd_accepts_logins_throughout_the_documented_rotation(
    write: Write, folder: Path, mount: str, dev_server: Server
) -> None:
    host = Host(write, folder)
    old = write("issue/user", key_type="ed25519", valid_principals=USER)
    path = os.pathsep.join([str(BINARY.parent), os.environ["PATH"]])
    environment = {"PATH": path, "VAULT_ADDR": dev_server.address, "VAULT_TOKEN": dev_server.token}
    logins = []
    for step in read_steps(PROJECT / "docs/reference/engines/ssh.md", "Rotate the CA"):
        run_steps([replace(step, commands=step.commands.replace("ssh/", f"{mount}/"))], folder, environment)
        new = write("issue/user", key_type="ed25519", valid_principals=USER)
        assert ACCEPTED in host.log_in(new), step.commands
        logins.append((new["issuer_id"] != old["issuer_id"], ACCEPTED in host.log_in(old)))
    assert logins == [(False, True), (True, True), (True, False)]
