"""Renders templates with a real agent, as an init container does: ours, OpenBao's or Vault's."""

import json
import re
import socket
import stat
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from support.samples.template_corpus import ENVIRONMENT, INPUT_FILES, Case
from support.samples.template_generator import generate_template
from support.servers.server import START_SECONDS_MAX, Server, clean_environment
from support.suites.template_values import render_or_fail

BAO = Path(sys.executable).with_name("bao")

_ERROR = re.compile(r"(?<![\w-])template: [^:]*:(\d+)(?::(\d+))?: (.*)", re.DOTALL)


class File(NamedTuple):
    contents: bytes
    mode: int


class Run(NamedTuple):
    """The exit code, the files by their paths, and the first template error in the log ("" if there is none)."""

    exit_code: int
    files: dict[str, File]
    error: str


def normalize_error(text: str) -> str:
    """Reduce an error to what every agent reports. Go's agents give no name, and no column for a syntax error."""
    match = _ERROR.search(text)
    if match is None:
        return ""
    line, column, message = match.groups()
    message = re.sub(r"started at [^:]*:", "started at :", message)
    return f"{line}:{column}: {message}" if message.startswith("executing") else f"{line}: {message}"


def run_agent(binary: Path, server: Server, cases: Sequence[Case], *, default_perms: str = "0644") -> Run:
    """Render templates into out/, by default with Vault's file mode. The first one that fails ends the run."""
    config = {
        "vault": {"address": server.address},
        "auto_auth": {"method": [{"type": "token_file", "config": {"token_file_path": "token"}}]},
        "exit_after_auth": True,
        "template_config": {"exit_on_retry_failure": True},
        "template": [{"contents": case.text, "destination": f"out/{case.name}", **case.settings} for case in cases],
    }
    with tempfile.TemporaryDirectory(prefix="strongroom-test-") as home, socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))  # Vault's agent must not query Consul or Nomad at their default addresses
        unused = f"http://127.0.0.1:{reserved.getsockname()[1]}"
        directory = Path(home)
        for name, text in {**INPUT_FILES, "token": server.token, "agent.json": json.dumps(config)}.items():
            (directory / name).write_text(text)
        variables = {**ENVIRONMENT, "VAULT_ADDR": server.address, "CHECKPOINT_DISABLE": "1"}
        variables |= {"CONSUL_HTTP_ADDR": unused, "NOMAD_ADDR": unused, "STRONGROOM_TEMPLATE_PERMS": default_perms}
        process = subprocess.run(
            [binary, "agent", "-config=agent.json", "-log-format=json"],
            cwd=directory,
            env=clean_environment(directory, variables),
            capture_output=True,
            timeout=START_SECONDS_MAX,
            umask=0o022,
            check=False,
        )
        paths = [*directory.glob("out/*"), *directory.glob("extra/*")]
        files = {str(p.relative_to(directory)): File(p.read_bytes(), stat.S_IMODE(p.stat().st_mode)) for p in paths}
    lines = (process.stderr + process.stdout).decode(errors="replace").split("\n")
    values = (value for line in lines if line.startswith('{"') for value in json.loads(line).values())
    texts = [*map(str, values), *(line for line in lines if not line.startswith('{"'))]
    return Run(process.returncode, files, next(filter(None, map(normalize_error, texts)), ""))


def assert_same_files(ours: Path, reference: Path, server: Server, cases: Sequence[Case]) -> None:
    expected, actual = run_agent(reference, server, cases), run_agent(ours, server, cases)
    assert (expected.exit_code, expected.error) == (actual.exit_code, actual.error) == (0, ""), (
        expected.error,
        actual.error,
    )
    assert len(expected.files) >= len(cases)
    paths = expected.files.keys() | actual.files.keys()
    pairs = {path: (actual.files.get(path), expected.files.get(path)) for path in paths}
    differences = {path: pair for path, pair in pairs.items() if pair[0] != pair[1]}
    assert not differences, differences


def assert_same_error(ours: Path, reference: Path, server: Server, case: Case) -> None:
    expected, actual = run_agent(reference, server, [case]), run_agent(ours, server, [case])
    assert expected == actual == Run(1, {}, case.error), (expected, actual)


def assert_generated_match(ours: Path, reference: Path, server: Server, seeds: range, *, with_failures: bool) -> None:
    """Compare the templates that render in one run. Each failing one needs a run of the reference to itself."""
    cases = [Case(f"seed-{seed}", generate_template(seed), {"error_on_missing_key": False}) for seed in seeds]
    results = [(case, render_or_fail(case.text, **case.settings)) for case in cases]
    rendering = [case for case, result in results if isinstance(result, bytes)]
    assert len(rendering) > 0.6 * len(seeds)
    assert_same_files(ours, reference, server, rendering)
    for case, result in results:
        if with_failures and not isinstance(result, bytes):
            expected, actual = run_agent(reference, server, [case]).error, normalize_error(str(result))
            # The reference shows computed values, garbles percent signs, and quotes the panics of Go's runtime.
            if "[redacted]" in actual or re.search("%|: runtime error: (make)?slice|: reflect: call", expected):
                expected, actual = expected.partition(" at <")[0], actual.partition(" at <")[0]
            assert actual == expected, (case, actual, expected)
