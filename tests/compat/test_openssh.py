"""Our SSH certificates against OpenSSH: `ssh-keygen` parses them, and `sshd` and `ssh` trust them."""

import getpass
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import hvac
import pytest

KEYGEN, SSH = shutil.which("ssh-keygen"), shutil.which("ssh")
SSHD = shutil.which("sshd", path=os.environ.get("PATH", "") + ":/usr/sbin")
# Only root's sshd can log in other users, but it needs system directories. So it runs as an unprivileged user.
IS_ROOT = os.getuid() == 0
USER = "nobody" if IS_ROOT else getpass.getuser()
DROP = ("setpriv --reuid=nobody --regid=nogroup --clear-groups " if IS_ROOT else "") + f"{SSHD}"

pytestmark = pytest.mark.skipif(not (KEYGEN and SSH), reason="NO OpenSSH ON THIS MACHINE: certificates were not tried")

Write = Callable[..., dict[str, Any]]


@pytest.fixture
def write(root: hvac.Client, unique: Callable[[str], str]) -> Iterator[Write]:
    """Return a function that writes to a new SSH mount."""
    mount = unique("ssh")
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


@pytest.mark.parametrize("authority", ["ed25519", "ec", "ssh-rsa"])
@pytest.mark.parametrize("kind", ["ed25519", "ecdsa", "rsa"])
def test_ssh_keygen_parses_a_signed_certificate(write: Write, folder: Path, authority: str, kind: str) -> None:
    write("config/ca", generate_signing_key=True, key_type=authority, key_bits=2048 if authority == "ssh-rsa" else 0)
    signers = ("default", "rsa-sha2-512") if authority == "ssh-rsa" else ("default",)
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
        if authority == "ssh-rsa":
            assert f"(using {'rsa-sha2-256' if signer == 'default' else signer})" in text


@pytest.mark.skipif(not SSHD, reason="NO sshd ON THIS MACHINE: no certificate was used to log in")
def test_openssh_accepts_signed_user_and_host_certificates(write: Write, folder: Path) -> None:
    """sshd communicates through a pipe and opens no port. Both sshd and ssh trust the mount's CA key."""
    authority = write("config/ca", generate_signing_key=True, key_type="ed25519")["public_key"]
    write("roles/user", key_type="ca", allow_user_certificates=True, allowed_users="*")
    write(
        "roles/host", key_type="ca", allow_host_certificates=True, allowed_domains="example.com", allow_subdomains=True
    )
    host = write("issue/host", key_type="ed25519", cert_type="host", valid_principals="h.example.com")
    (folder / "host").write_text(host["private_key"])
    (folder / "host-cert.pub").write_text(host["signed_key"])
    (folder / "ca.pub").write_text(authority)
    (folder / "known").write_text(f"@cert-authority *.example.com {authority}")
    (folder / "sshd.conf").write_text(
        f"HostKey {folder}/host\nHostCertificate {folder}/host-cert.pub\nTrustedUserCAKeys {folder}/ca.pub\n"
        "StrictModes no\nUsePAM yes\nPasswordAuthentication no\nPidFile none\n"
    )

    def login(principal: str, alias: str) -> str:
        issued = write("issue/user", key_type="ec", valid_principals=principal)
        (folder / "user").unlink(missing_ok=True)
        (folder / "user").touch(0o600)
        (folder / "user").write_text(issued["private_key"])
        (folder / "user-cert.pub").write_text(issued["signed_key"])
        options = {
            "ProxyCommand": f"{DROP} -i -e -f {folder}/sshd.conf",
            "HostKeyAlias": alias,
            "UserKnownHostsFile": f"{folder}/known",
            "StrictHostKeyChecking": "yes",
            "IdentityFile": f"{folder}/user",
            "IdentitiesOnly": "yes",
            "BatchMode": "yes",
        }
        option_arguments = [word for name, value in options.items() for word in ("-o", f"{name}={value}")]
        return run(str(SSH), "-F", "none", *option_arguments, f"{USER}@host", "true").stderr

    accepted = login(USER, "h.example.com")
    assert f"Accepted publickey for {USER}" in accepted, accepted
    assert "ID vault-token-" in accepted
    assert "Permission denied" in login("somebody-else", "h.example.com")
    assert "Host key verification failed" in login(USER, "h.example.org")
