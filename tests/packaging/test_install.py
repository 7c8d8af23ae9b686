"""The README's install commands work outside the checkout, in a new environment."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from support.harness.manual import PROJECT, Step, find_step, read_quick_start, run_steps
from support.servers.server import clean_environment

import build_version

PLACEHOLDER = "git+https://HOST/strongroom.git"
SECONDS_MAX = 900
"""A busy machine needs minutes for the packages."""
READ_MANUAL = Step(
    """curl -sf "$VAULT_ADDR/ui/manual/reference/api/secrets-pki.html" | grep -o '<h1.*'\n""",
    '<h1 id="api-pki-secrets-engine">API: pki secrets engine</h1>',
)

pytestmark = [pytest.mark.slow, pytest.mark.timeout(SECONDS_MAX)]


def built_package(folder: Path) -> str:
    command = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder]
    subprocess.run(command, cwd=PROJECT, check=True, capture_output=True)
    (built,) = folder.glob("*.whl")
    return str(built)


def address(folder: Path) -> str:
    """Create a bare clone, like the one that users install from."""
    if subprocess.run(["git", "rev-parse", "HEAD"], cwd=PROJECT, check=False, capture_output=True).returncode:
        pytest.skip("this is no clone")
    subprocess.run(["git", "clone", "--quiet", "--bare", PROJECT, folder / "strongroom.git"], check=True)
    return f"git+file://{folder}/strongroom.git"


@pytest.mark.parametrize("source", [built_package, address])
def test_readme_commands_install_the_package_and_read_a_secret(tmp_path, source):
    install, quick_start = read_quick_start()
    environment = {"PATH": f"{tmp_path}/venv/bin{os.pathsep}{os.environ['PATH']}"}
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    assert PLACEHOLDER in install
    command = ["bash", "-euc", install.replace(PLACEHOLDER, source(tmp_path))]
    subprocess.run(command, cwd=tmp_path, env=clean_environment(tmp_path, environment), check=True)
    steps = [quick_start, Step("strongroom deploy-files\n", "Success! ..."), READ_MANUAL]
    is_release = build_version.VERSION == build_version.RELEASE
    steps.append(Step("strongroom version\n", f"... (strongroom {build_version.RELEASE}{'' if is_release else '...'})"))
    run_steps(steps, tmp_path, environment)
    assert os.access(tmp_path / "deploy/container/entrypoint.sh", os.X_OK)


def test_manual_installs_a_clone_with_the_tested_versions(tmp_path):
    section = (PROJECT / "docs/reference/installation.md").read_text().partition("## Install with pip")[2]
    script = section.split("```")[1].removeprefix("sh")
    for path, replacement in {
        "/opt/strongroom": tmp_path / "venv",
        "/usr/local/bin": tmp_path,
        "/path/to/clone": PROJECT,
    }.items():
        script = script.replace(path, str(replacement))
    subprocess.run(["bash", "-euc", script], env=clean_environment(tmp_path, {"CC": "false"}), check=True)
    subprocess.run([tmp_path / "strongroom", "version"], check=True)
    installed = subprocess.check_output([tmp_path / "venv/bin/pip", "freeze", "--exclude=strongroom"], text=True)
    assert set(installed.lower().replace("_", "-").split()) <= set(
        (PROJECT / "requirements/constraints.txt").read_text().split()
    )


def test_manual_installs_a_wheel_with_extras(tmp_path):
    script = find_step(PROJECT / "docs/reference/installation.md", ".whl[").commands
    script = script.replace("strongroom-VERSION-py3-none-any.whl", Path(built_package(tmp_path)).name)
    shutil.copy(PROJECT / "requirements/constraints.txt", tmp_path)
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    command = ["bash", "-euc", script.replace("/opt/strongroom", str(tmp_path / "venv"))]
    subprocess.run(command, cwd=tmp_path, env=clean_environment(tmp_path, {"CC": "false"}), check=True)
    subprocess.run([tmp_path / "venv/bin/python", "-c", "import aiobotocore, obstore"], check=True)


def test_commands_of_the_laptop_job_pass_on_linux(tmp_path):
    steps = yaml.safe_load((PROJECT / ".github/workflows/release.yml").read_text())["jobs"]["laptop"]["steps"]
    for directory in steps[0]["with"]["sparse-checkout"].split():
        shutil.copytree(PROJECT / directory, tmp_path / directory)
    for file in ("pyproject.toml", "tests/conftest.py"):  # a sparse checkout has the files of parent directories
        shutil.copy(PROJECT / file, tmp_path / file)
    built_package(tmp_path / "dist")
    shutil.copy(PROJECT / "requirements/constraints.txt", tmp_path / "dist")
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    environment = clean_environment(tmp_path, {"PATH": f"{tmp_path}/venv/bin{os.pathsep}{os.environ['PATH']}"})
    subprocess.run(["bash", "-euc", steps[-1]["run"]], cwd=tmp_path, env=environment, check=True)
