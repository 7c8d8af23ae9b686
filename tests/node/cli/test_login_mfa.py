"""login, where the server wants a second factor."""

import io
from pathlib import Path

from support.fakes.vault import FakeVault

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

LOGIN = ("login", "-method=userpass", "username=ann", "password=pw")
PHONE = {"type": "totp", "id": "m-1", "uses_passcode": True, "name": "phone"}
PUSH = {"type": "duo", "id": "m-2"}
TOKEN = {"client_token": "hvs.new", "accessor": "acc", "lease_duration": 60, "renewable": True}


class Typing(Streams):
    """Somebody at a terminal who types the same passcode each time."""

    def prompt_hidden(self, question: str) -> str:
        self.stderr.write(question)
        return "123456"


def demand(vault: FakeVault, **constraints: list[dict[str, object]]) -> None:
    needed = {"mfa_request_id": "r-1", "mfa_constraints": {name: {"any": one} for name, one in constraints.items()}}
    vault.answer("PUT", "auth/userpass/login/ann", {"auth": {"client_token": "", "mfa_requirement": needed}})
    vault.answer("PUT", "sys/mfa/validate", {"auth": TOKEN})


def typed(vault: FakeVault, home: Path, *words: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    code = run([*LOGIN, *words], {"VAULT_ADDR": vault.address, "HOME": str(home)}, Typing(io.BytesIO(), out, err), "v")
    return code, out.getvalue(), err.getvalue()


def test_passcodes_are_asked_for(vault: FakeVault, tmp_path: Path) -> None:
    demand(vault, one=[PHONE], two=[PUSH], three=[PHONE])
    code, out, err = typed(vault, tmp_path)
    assert code == 0
    assert vault.asked[1].json == {"mfa_request_id": "r-1", "mfa_payload": {"m-1": ["123456"], "m-2": []}}
    assert (tmp_path / ".vault-token").read_text() == "hvs.new"
    assert err.count('Passcode of "phone"') == 1
    assert "approve it on your device" in err
    assert "hvs.new" in out


def test_nobody_to_ask(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    """A script goes on with what is printed."""
    demand(vault, one=[PHONE])
    for outcome in (strongroom(*LOGIN), strongroom(*LOGIN, "-non-interactive")):
        assert outcome.code == 0
        assert "mfa_request_id" in outcome.out
        assert "Success" not in outcome.out
        assert "sys/mfa/validate" in outcome.err
    assert len(vault.asked) == 2
    assert not (tmp_path / ".vault-token").exists()


def test_a_choice_is_left_to_the_caller(vault: FakeVault, tmp_path: Path) -> None:
    demand(vault, one=[PHONE, PUSH])
    assert "mfa_constraint_one_duo_id" in typed(vault, tmp_path)[1]
    assert len(vault.asked) == 1
