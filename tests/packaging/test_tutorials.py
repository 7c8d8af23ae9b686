"""The commands of the README and of each tutorial run as printed. `test_install.py` covers the installation."""

import os
import re
import shutil
from functools import partial

import pytest
from support.harness.manual import PROJECT, TIMEOUT_SECONDS, Step, find_step, read_quick_start, read_steps, run_steps
from support.servers.conda import find_program
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.postgres import running_postgres
from support.servers.debian import package
from support.servers.server import BINARY, free_port
from support.servers.terraform import configure_terraform

TUTORIALS = PROJECT / "docs" / "tutorials"

pytestmark = [pytest.mark.slow, pytest.mark.real_exec, pytest.mark.timeout(2 * TIMEOUT_SECONDS)]


def build_environment(*tools: str, debian: str | None = None) -> dict[str, str]:
    """Put `strongroom` and a Debian package's programs on the path; skip the test if one of `tools` is missing."""
    directories = [str(BINARY.parent), os.environ["PATH"]]
    environment = {"no_proxy": "127.0.0.1"}
    if debian:
        unpacked = package(debian)
        directories.insert(0, str(unpacked.program.parent))
        environment["LD_LIBRARY_PATH"] = unpacked.environment.get("LD_LIBRARY_PATH", "")
    environment["PATH"] = os.pathsep.join(directories)
    if missing := [tool for tool in tools if not shutil.which(tool, path=environment["PATH"])]:
        pytest.skip(f"NOT TESTED: the tutorial needs {', '.join(missing)}")
    return environment


def test_readme_reads_a_secret_from_the_shell_and_from_python(tmp_path):
    _, quick_start = read_quick_start()
    program = find_step(PROJECT / "docs/reference/python-client.md", "import BlockingClient")
    run_program = Step(f"python <<'END'\n{program.commands}END\n", "{'user': 'app'}", program.source)
    steps = [quick_start, run_program, Step("kill %1\nwait %1\n")]
    run_steps(steps, tmp_path, build_environment())


def test_first_secret_tutorial_runs_as_printed(tmp_path):
    run_steps(read_steps(TUTORIALS / "first-secret.md"), tmp_path, build_environment())


def test_agent_tutorial_runs_as_printed(tmp_path):
    run_steps(read_steps(TUTORIALS / "agent.md"), tmp_path, build_environment())


def test_broker_tutorial_runs_as_printed(tmp_path):
    environment = {**build_environment("curl", "openssl", "python3"), "no_proxy": "127.0.0.1,localhost"}
    run_steps(read_steps(TUTORIALS / "broker.md"), tmp_path, environment)


def test_approvals_tutorial_runs_as_printed(tmp_path):
    run_steps(read_steps(TUTORIALS / "approvals.md"), tmp_path, build_environment())


def test_temporary_access_tutorial_runs_as_printed(tmp_path):
    run_steps(read_steps(TUTORIALS / "temporary-access.md"), tmp_path, build_environment())


def test_cluster_tutorial_runs_as_printed(tmp_path):
    """`operator new-cluster` has fixed ports, so this test gets its own loopback addresses instead of free ports."""
    network = f"127.{os.getpid() // 256 % 255 + 1}.{os.getpid() % 256}."
    move = partial(re.sub, r"127\.0\.0\.(?=1\d)", network)
    page = read_steps(TUTORIALS / "cluster.md")
    generate, *steps = (Step(move(step.commands), move(step.output), step.source) for step in page)
    move_metrics_port = Step(f"sed -i s/:8405/:{free_port()}/ cluster/haproxy.cfg\n")
    environment = {**build_environment("openssl", "jq", debian="haproxy"), "no_proxy": "127.0.0.0/8"}
    run_steps([generate, move_metrics_port, *steps], tmp_path, environment, {"8200": 8200, "8201": 8201})


def test_namespaces_tutorial_runs_as_printed(tmp_path):
    run_steps(read_steps(TUTORIALS / "namespaces.md"), tmp_path, build_environment())


def test_second_site_tutorial_runs_as_printed(tmp_path):
    run_steps(read_steps(TUTORIALS / "second-site.md"), tmp_path, build_environment("openssl", "jq"))


def test_recovery_tutorial_runs_as_printed(tmp_path):
    run_steps(read_steps(TUTORIALS / "recovery.md"), tmp_path, build_environment("openssl", "jq"))


def test_single_sign_on_tutorial_runs_as_printed(tmp_path):
    run_steps(read_steps(TUTORIALS / "single-sign-on.md"), tmp_path, build_environment("curl", "jq"))


def test_private_ca_tutorial_runs_as_printed(tmp_path):
    run_steps(read_steps(TUTORIALS / "private-ca.md"), tmp_path, build_environment("openssl", "curl", "jq"))
    assert "WARNING" not in (tmp_path / "transcript.log").read_text()


def test_public_certificates_tutorial_runs_as_printed(tmp_path, pebble):
    environment = build_environment("openssl", "curl", "cmp", debian="knot")
    environment["PATH"] += os.pathsep + str(pebble.program.parent)
    run_steps(read_steps(TUTORIALS / "public-certificates.md"), tmp_path, environment)
    assert "ends with a newline" not in (tmp_path / "transcript.log").read_text()


def test_takeover_tutorial_runs_as_printed(tmp_path):
    run_steps(read_steps(TUTORIALS / "takeover.md"), tmp_path, build_environment("bao", "openssl", "jq"))


def test_postgresql_credentials_tutorial_runs_as_printed(tmp_path):
    environment = {**build_environment("psql", "jq", debian="postgres"), "PGUSER": ADMIN, "PGPASSWORD": ADMIN_PASSWORD}
    with running_postgres() as postgres:
        run_steps(read_steps(TUTORIALS / "postgresql-credentials.md"), tmp_path, environment, {"5432": postgres.port})


@pytest.mark.interop
def test_first_week_tutorial_runs_as_printed(tmp_path):
    environment = configure_terraform(tmp_path) | build_environment("psql", "openssl", "git", debian="postgres")
    environment["PATH"] = os.pathsep.join([str(find_program("vault", "terraform").parent), environment["PATH"]])
    environment |= {"PGUSER": ADMIN, "PGPASSWORD": ADMIN_PASSWORD}
    with running_postgres() as postgres:
        *steps, clean_up = read_steps(TUTORIALS / "first-week.md")
        list_login_methods = Step("env -u VAULT_TOKEN strongroom read sys/internal/ui/mounts\n", "... userpass/ ...")
        commit = Step("git init -q access\ngit -C access add .\ngit -C access ls-files > committed\n")
        run_steps([*steps, list_login_methods, commit, clean_up], tmp_path, environment, {"5432": postgres.port})
    assert "ends with a newline" not in (tmp_path / "transcript.log").read_text()
    committed = set((tmp_path / "committed").read_text().split())
    assert {"main.tf", "teams.yaml", ".terraform.lock.hcl"} <= committed
    assert not [name for name in committed if "tfstate" in name or name.startswith(".terraform/")]


def test_first_week_tutorial_starts_an_application_within_ten_commands():
    steps = read_steps(TUTORIALS / "first-week.md", "Monday: the first application")
    script = re.sub(r"(?s)<<'END'.*?\nEND", "", "".join(step.commands for step in steps))
    assert len(re.findall(r"\n|;|&&|\|", script)) <= 10
    assert steps[-1].output == "live-key\n"


def test_every_tutorial_has_a_test():
    names = [f"test_{page.stem.replace('-', '_')}_tutorial_runs_as_printed" for page in TUTORIALS.glob("*.md")]
    assert not [name for name in names if name not in globals()]


@pytest.mark.parametrize("step", [Step("false\necho done\n"), Step("echo one two\n", "one ... three")])
def test_tutorial_check_fails_on_a_failing_command_or_different_output(tmp_path, step):
    with pytest.raises(AssertionError):
        run_steps([step], tmp_path, {})
