"""`login` when the server requires MFA."""

import io
from pathlib import Path

from support.fakes.vault import FakeVault

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

LOGIN = ("login", "-method=userpass", "username=ann", "password=pw")
PHONE = {"type": "totp", "id": "m-1", "uses_passcode": True, "name": "phone"}
PUSH = {"type": "duo", "id": "m-2"}
TOKEN = {"client_token": "hvs.new", "accessor": "acc", "lease_duration": 60, "renewable": True}


class PasscodeTerminal(Streams):
    """A terminal that enters the same passcode at every prompt."""

    def prompt_hidden(self, prompt: str) -> str:
        self.stderr.write(prompt)
        return "123456"


def require_mfa(vault: FakeVault, **constraints: list[dict[str, object]]) -> None:
    requirement = {
        "mfa_request_id": "r-1",
        "mfa_constraints": {name: {"any": methods} for name, methods in constraints.items()},
    }
    vault.add_response("PUT", "auth/userpass/login/ann", {"auth": {"client_token": "", "mfa_requirement": requirement}})
    vault.add_response("PUT", "sys/mfa/validate", {"auth": TOKEN})


def run_interactive_login(vault: FakeVault, home: Path, *words: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    code = run(
        [*LOGIN, *words],
        {"VAULT_ADDR": vault.address, "HOME": str(home)},
        PasscodeTerminal(TerminalInput(), out, err),
        "v",
    )
    return code, out.getvalue(), err.getvalue()


def test_interactive_login_prompts_once_for_each_passcode_method(vault: FakeVault, tmp_path: Path) -> None:
    require_mfa(vault, one=[PHONE], two=[PUSH], three=[PHONE])
    code, out, err = run_interactive_login(vault, tmp_path)
    assert code == 0
    assert vault.requests[1].json == {"mfa_request_id": "r-1", "mfa_payload": {"m-1": ["123456"], "m-2": []}}
    assert (tmp_path / ".vault-token").read_text() == "hvs.new"
    assert err.count('Passcode of "phone"') == 1
    assert "approve it on your device" in err
    assert "hvs.new" in out


def test_non_interactive_login_prints_the_mfa_request_id(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    """A script can complete the login with the printed request ID."""
    require_mfa(vault, one=[PHONE])
    for outcome in (strongroom(*LOGIN), strongroom(*LOGIN, "-non-interactive")):
        assert outcome.code == 0
        assert "mfa_request_id" in outcome.out
        assert "Success" not in outcome.out
        assert "sys/mfa/validate" in outcome.err
    assert len(vault.requests) == 2
    assert not (tmp_path / ".vault-token").exists()


class TerminalInput(io.BytesIO):
    def isatty(self) -> bool:
        return True


def test_first_login_shows_a_qr_code_and_setup_key_before_the_passcode_prompt(vault: FakeVault, tmp_path: Path) -> None:
    require_mfa(vault, one=[{**PHONE, "self_enrollment_enabled": True}])
    vault.add_response("PUT", "identity/mfa/method/totp/self-enroll", {"data": {"url": "otpauth://totp/a?secret=ABC"}})
    code, out, err = run_interactive_login(vault, tmp_path)
    assert code == 0
    assert vault.requests[1].json == {"mfa_request_id": "r-1", "mfa_method_id": "m-1"}
    assert vault.requests[2].json["mfa_payload"] == {"m-1": ["123456"]}
    assert err.index("█") < err.index("Setup key: ABC") < err.index("Passcode of")
    assert "ABC" not in out


def test_login_without_a_terminal_prints_no_totp_secret(strongroom, vault: FakeVault) -> None:
    require_mfa(vault, one=[{**PHONE, "self_enrollment_enabled": True}])
    assert "mfa_request_id" in strongroom(*LOGIN).out
    assert len(vault.requests) == 1


def test_login_prints_an_mfa_constraint_with_several_methods_instead_of_prompting(
    vault: FakeVault, tmp_path: Path
) -> None:
    require_mfa(vault, one=[PHONE, PUSH])
    assert "mfa_constraint_one_duo_id" in run_interactive_login(vault, tmp_path)[1]
    assert len(vault.requests) == 1
