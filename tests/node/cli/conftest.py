"""A fake server and a way to run command lines in this process."""

import io
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.fakes.vault import FakeVault, running_fake

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams


@pytest.fixture
def vault() -> Iterator[FakeVault]:
    with running_fake() as fake:
        yield fake


@dataclass(frozen=True, slots=True)
class Outcome:
    code: int
    out: str
    err: str


Run = Callable[..., Outcome]


@pytest.fixture
def strongroom(vault: FakeVault, tmp_path: Path) -> Run:
    """Return a function that runs `vault <words>` against the fake server, with a temporary home directory."""

    def run_words(
        *words: str, stdin: bytes = b"", program: str = "vault", is_terminal: bool = False, **environment: str
    ) -> Outcome:
        out, err = io.StringIO(), io.StringIO()
        out.isatty = err.isatty = lambda: is_terminal
        variables = {"VAULT_ADDR": vault.address, "VAULT_TOKEN": "hvs.test", "HOME": str(tmp_path), **environment}
        variables = {name: value for name, value in variables.items() if value}
        code = run(list(words), variables, Streams(io.BytesIO(stdin), out, err), program)
        return Outcome(code, out.getvalue(), err.getvalue())

    return run_words
