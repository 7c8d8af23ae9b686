"""The guide for SSH: its printed configuration and commands, with a real ssh and sshd."""

import getpass
import os
import shutil
import subprocess
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest
from playwright.sync_api import expect
from support.servers import debian
from support.servers.server import BINARY, clean_environment

# Only root's sshd can log in other users, but it needs system directories. So it runs as an unprivileged user.
IS_ROOT = os.getuid() == 0
USER = "nobody" if IS_ROOT else getpass.getuser()
DROP = "setpriv --reuid=nobody --regid=nogroup --clear-groups " if IS_ROOT else ""


class Host:
    """An sshd that communicates through a pipe, and the shell of a user whose ssh reaches it."""

    def __init__(self, directory, tenant, ca_pem):
        self.directory = directory
        directory.chmod(0o755)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "host"], check=True)
        shutil.chown(directory / "host", USER)
        sshd = debian.package("sshd")
        libraries = sshd.environment.get("LD_LIBRARY_PATH", "")
        self._sshd = f"{DROP}env LD_LIBRARY_PATH={libraries} {sshd.program} -f {directory}/sshd_config"
        (directory / "ssh_config").write_text(
            f"ProxyCommand {self._sshd} -i\nUserKnownHostsFile {directory}/known\nStrictHostKeyChecking accept-new\n"
        )
        (directory / "ca.pem").write_text(ca_pem)
        variables = {"VAULT_ADDR": tenant.address, "VAULT_CACERT": f"{directory}/ca.pem", "no_proxy": "*"}
        self._environment = clean_environment(directory, variables | {"PATH": f"{BINARY.parent}:{os.environ['PATH']}"})

    def configure(self, lines=""):
        (self.directory / "sshd_config").write_text(
            f"HostKey {self.directory}/host\nAuthorizedKeysFile none\nStrictModes no\nUsePAM yes\nPidFile none\n"
            + lines.replace("/etc/ssh", str(self.directory))
        )

    def run(self, command, token=""):
        functions = (
            f'ssh() {{ command ssh -F {self.directory}/ssh_config "$@"; }}\n'
            f'sudo() {{ case $1 in sshd) shift; {self._sshd} "$@";; systemctl) echo "$@";; *) false;; esac; }}\n'
        )
        options = {"env": self._environment | {"VAULT_TOKEN": token}, "stdout": subprocess.PIPE, "text": True}
        return subprocess.run(
            ["/bin/sh", "-c", functions + command], stderr=subprocess.STDOUT, check=False, **options
        ).stdout


@pytest.fixture
def directory():
    """Provide a directory that the unprivileged user can read, unlike pytest's directories."""
    with tempfile.TemporaryDirectory(prefix="openssh-") as name:
        yield Path(name)


def read_snippet(tab, title):
    return tab.page.locator(".snippet", has_text=title).locator("pre").inner_text()


def expect_result(tab, output, text):
    tab.fill("Output", output)
    tab.click("Check the output")
    expect(tab.page.get_by_role("region", name="Test result"), output).to_contain_text(text)


def complete_steps(tab, host, accounts):
    """Return the line for sshd_config, the command that signs a user's key, and the test command."""
    tab.fill("Accounts on the servers", accounts)
    tab.click("Create role")
    (host.directory / "strongroom-ca.pub").write_text(read_snippet(tab, "Save the CA's public key"))
    setting = read_snippet(tab, "sshd_config")
    host.configure(setting)
    assert host.run(read_snippet(tab, "Check and reload sshd")).endswith("systemctl reload ssh\n")
    tab.click("Continue")
    sign = read_snippet(tab, "signs their key")
    tab.click("Continue")
    tab.fill("Server", "web-1.example.test:2222")
    return setting, sign, read_snippet(tab, "Run on your machine")


def test_sshd_accepts_the_guided_setup_and_mistakes_are_explained(guide, ca_pem, directory):
    tab, tenant = guide.tab, guide.api
    host = Host(directory, tenant, ca_pem)
    tenant.write("sys/mounts/servers/ca", type="ssh")
    tab.log_in(tenant.token, f"sys/connect/ssh?namespace={tenant.namespace}")
    tab.fill("Name", "ops")
    tab.fill("Accounts on the servers", "ubuntu, *")
    tab.click("Create role")
    tab.expect_text("Wildcards are not allowed")
    setting, _, login = complete_steps(tab, host, "no-such-account")
    host.configure(setting)
    tokens = [tenant.write("auth/token/create", policies=[name])["auth"]["client_token"] for name in ("ssh-ops", "x")]
    member, stranger = tokens
    expect_result(tab, host.run(login, stranger), "Attach the policy ssh-ops")
    expect_result(tab, host.run(login, member), "run the server's commands")
    check_server = read_snippet(tab, "Run on the server")
    expect_result(tab, host.run(check_server), "has no account no-such-account")

    for _ in range(3):
        tab.click("Back")
    setting, sign, login = complete_steps(tab, host, USER)
    for lines, remedy in (("", "Add “TrustedUserCAKeys"), ("TrustedUserCAKeys /etc/ssh/host.pub", "Append the CA's")):
        host.configure(lines)
        expect_result(tab, host.run(login, member) + host.run(check_server.replace("no-such-account", USER)), remedy)
    host.configure(setting)
    expect_result(tab, host.run(login, member), "sshd accepted the certificate")
    guide.check_page("test")

    create_key = "mkdir ~/.ssh && ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519"
    certificate = host.run(f"{create_key} && {sign} && ssh-keygen -L -f ~/.ssh/id_ed25519-cert.pub", member)
    assert certificate.split("Principals:")[1].split() == [
        USER,
        "Critical",
        "Options:",
        "(none)",
        "Extensions:",
        "permit-pty",
    ]
    assert "root is not a valid value" in host.run(sign.replace(f"={USER} ", "=root "), member)


def test_a_second_role_keeps_the_ca_and_each_team_signs_only_for_its_account(guide):
    guide.open("ssh")
    keys = set()
    for name in ("ops", "dev"):
        guide.reopen("ssh")
        guide.fill({"Name": name, "Accounts on the servers": name})
        guide.advance("Create role", "Servers")
        keys.add(guide.read_snippet("Save the CA's public key"))
    (key,) = keys
    for own, other in (("ops", "dev"), ("dev", "ops")):
        token = guide.api.write("auth/token/create", policies=[f"ssh-{own}"])["auth"]["client_token"]
        for role, changes, status in (
            (own, {}, 200),
            (other, {}, 403),
            (own, {"valid_principals": f"{own},{other}"}, 400),
            (own, {"cert_type": "host"}, 400),
            (own, {"extensions": {"permit-port-forwarding": ""}}, 400),
        ):
            response = replace(guide.api, token=token).send("POST", f"ssh/sign/{role}", {"public_key": key, **changes})
            assert response[0] == status, changes
