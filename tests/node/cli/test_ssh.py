"""`ssh` starts the configured program with credentials for one session."""

import json
import os
from pathlib import Path

import pytest
from support.fakes.vault import FakeVault

pytestmark = pytest.mark.integration

RECORDER_SCRIPT = """#!/usr/bin/env python3
import json, os, sys
words = sys.argv[1:]
password = os.read(int(words[0][2:]), 100).decode() if words[0].startswith("-d") else ""
files = {each: open(each.split("=")[1]).read() for each in words if "strongroom-ssh-" in each}
json.dump({"words": words, "files": files, "password": password}, open(os.environ["SEEN"], "w"))
sys.exit(7)
"""


@pytest.fixture
def read_invocation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Install fake `ssh` and `sshpass` programs, and return a function that reads their last invocation."""
    directory = tmp_path / "bin"
    directory.mkdir()
    for name in ("ssh", "sshpass"):
        (directory / name).write_text(RECORDER_SCRIPT)
        (directory / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{directory}:{os.environ['PATH']}")
    monkeypatch.setenv("SEEN", str(tmp_path / "seen"))
    return lambda: json.loads((tmp_path / "seen").read_text())


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh" / "id_ed25519.pub").write_text("ssh-ed25519 AAAA ada@home\n")
    return tmp_path / ".ssh"


def test_ca_mode_runs_ssh_with_a_temporary_signed_key(strongroom, vault: FakeVault, read_invocation, home) -> None:
    vault.add_response("PUT", "ssh/sign/ops", {"data": {"signed_key": "signed\n"}})
    outcome = strongroom("ssh", "-mode=ca", "-role=ops", "ubuntu@web-1", "-p", "2222", "show", "-format=json")
    assert (outcome.code, outcome.out, outcome.err) == (7, "", ""), "the exit code is that of ssh"
    body = vault.requests[-1].json
    assert (body["public_key"], body["valid_principals"]) == ("ssh-ed25519 AAAA ada@home\n", "ubuntu")
    assert body["extensions"]["permit-pty"] == ""
    words = read_invocation()["words"]
    assert words[:3] == ["-i", str(home / "id_ed25519"), "-o"]
    assert words[4:] == ["ubuntu@web-1", "-p", "2222", "show", "-format=json"]
    assert read_invocation()["files"] == {words[3]: "signed\n"}
    assert not Path(words[3].partition("=")[2]).exists()


def test_default_key_is_found_in_the_windows_profile(strongroom, vault: FakeVault, read_invocation, home) -> None:
    vault.add_response("PUT", "ssh/sign/ops", {"data": {"signed_key": "signed\n"}})
    strongroom("ssh", "-mode=ca", "-role=ops", "ubuntu@web-1", HOME="", USERPROFILE=str(home.parent))
    assert read_invocation()["words"][:2] == ["-i", str(home / "id_ed25519")]


def test_host_key_mount_point_trusts_only_hosts_signed_by_its_ca(
    strongroom, vault: FakeVault, read_invocation, home
) -> None:
    vault.add_response("PUT", "team/ssh/sign/ops", {"data": {"signed_key": "signed"}})
    vault.add_response("GET", "hosts/config/ca", {"data": {"public_key": "ssh-rsa BBBB\n"}})
    options = ("-mount-point=team/ssh", "-host-key-mount-point=hosts/", "-host-key-hostnames=*.example.com")
    strongroom("ssh", "-mode=ca", "-role=ops", *options, "ubuntu@web-1.example.com")
    assert "@cert-authority *.example.com ssh-rsa BBBB\n" in read_invocation()["files"].values()
    assert "StrictHostKeyChecking=yes" in read_invocation()["words"]


def test_otp_is_passed_to_sshpass_without_appearing_in_its_arguments(
    strongroom, vault: FakeVault, read_invocation
) -> None:
    vault.add_response("PUT", "ssh/lookup", {"data": {"roles": ["otp"]}})
    vault.add_response("PUT", "ssh/creds/otp", {"data": {"key": "s3cret"}})
    path = os.environ["PATH"]
    assert strongroom("ssh", "-mode=otp", "ubuntu@127.0.0.1", PATH=path).code == 7
    assert vault.requests[-1].json == {"username": "ubuntu", "ip": "127.0.0.1"}
    assert read_invocation()["password"] == "s3cret\n"
    assert read_invocation()["words"][1:] == ["ssh", "ubuntu@127.0.0.1"]
    outcome = strongroom("ssh", "-mode=otp", "-role=otp", "ubuntu@127.0.0.1", PATH="/nowhere")
    assert "Enter this password" in outcome.err
    assert "s3cret" in outcome.err
    assert read_invocation()["words"] == ["ubuntu@127.0.0.1"]


def test_no_exec_prints_only_the_credentials(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "ssh/creds/otp", {"data": {"key": "s3cret"}})
    outcome = strongroom("ssh", "-mode=otp", "-role=otp", "-no-exec", "-field=key", "ubuntu@127.0.0.1")
    assert (outcome.code, outcome.out) == (0, "s3cret")


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (("-role=r", "a@127.0.0.1"), '-mode must be "ca" or "otp"'),
        (("-mode=dynamic", "-role=r", "a@127.0.0.1"), "not dynamic"),
        (("-mode=ca", "a@127.0.0.1"), "-role is required"),
        (("-mode=ca", "-role=r", "a@127.0.0.1"), "id_rsa.pub: no such file"),
        (("-mode=ca", "-role=r", "--", "-oProxyCommand=x"), "is not a host"),
        (("-mode=otp", "a@127.0.0.1"), "no role matches 127.0.0.1"),
        (("-mode=otp", "-role=r", "-ssh-executable=/nowhere/ssh", "a@127.0.0.1"), "/nowhere/ssh cannot be started"),
    ],
)
def test_invalid_ssh_invocation_is_rejected(strongroom, vault: FakeVault, words, reason) -> None:
    vault.add_response("PUT", "ssh/lookup", {"data": {"roles": []}})
    vault.add_response("PUT", "ssh/creds/r", {"data": {"key": "s3cret"}})
    outcome = strongroom("ssh", *words)
    assert outcome.code
    assert reason in outcome.err
