"""The locked sets agree with each other and with the project file, carry hashes, and name no registry but the public default."""

import re
import tomllib
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration

PROJECT = Path(__file__).resolve().parents[2]
EXPORTS = tuple(f"requirements/{name}.lock" for name in ("build", "run", "image", "dev", "openbao"))
LOCKS = (*EXPORTS, "requirements/conformance.lock")
PUBLIC = {"pypi.org", "files.pythonhosted.org"}


def requirements(name: str) -> dict[str, str]:
    text = (PROJECT / name).read_text()
    return dict(re.findall(r"^([a-z0-9._-]+)==([^\s;\\]+)", text, re.MULTILINE))


def normal(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def uv_lock() -> dict[str, str]:
    packages = tomllib.loads((PROJECT / "uv.lock").read_text())["package"]
    return {package["name"]: package["version"] for package in packages if package["name"] != "strongroom"}


def test_requirements_lock_files_agree_with_uv_lock() -> None:
    assert requirements("requirements/dev.lock") == uv_lock()
    for name in EXPORTS:
        assert requirements(name).items() <= uv_lock().items()


def test_constraints_pin_the_versions_of_the_packages() -> None:
    assert requirements("requirements/constraints.txt") == requirements("requirements/image.lock")
    assert "--hash" not in (PROJECT / "requirements/constraints.txt").read_text()  # pip would then reject a clone


def test_conda_lock_has_a_version_build_and_hash_and_no_address() -> None:
    for line in (PROJECT / "requirements/conda.lock").read_text().splitlines():
        assert re.fullmatch(r"linux-\w+ [\w-]+ [\w.]+ \w+ [0-9a-f]{64}", line)


def test_every_requirement_has_hashes() -> None:
    for name in LOCKS:
        entries = re.split(r"\n(?=\S)", (PROJECT / name).read_text().strip())
        assert not [entry.split()[0] for entry in entries if "--hash=sha256:" not in entry]


def test_lock_files_reference_no_package_index() -> None:
    for name in LOCKS:
        assert "://" not in (PROJECT / name).read_text()
    hosts = set(re.findall(r"https?://([^/\"]+)", (PROJECT / "uv.lock").read_text()))
    assert hosts <= PUBLIC


def test_every_dependency_is_locked_at_or_above_its_minimum_version() -> None:
    project = tomllib.loads((PROJECT / "pyproject.toml").read_text())
    wanted = [*project["project"]["dependencies"]]
    wanted += [item for extra in project["project"]["optional-dependencies"].values() for item in extra]
    wanted += [item for group in project["dependency-groups"].values() for item in group if isinstance(item, str)]
    locked = uv_lock()
    for requirement in wanted:
        match = re.fullmatch(r"([A-Za-z0-9._-]+)(?:\[\w+\])?(>=|==)([0-9.]+)(,<[0-9.]+)?(; .+)?", requirement)
        assert match, f"{requirement}: state an exact lower bound"
        version = [int(part) for part in re.findall(r"\d+", locked[normal(match[1])])]
        bound = [int(part) for part in match[3].split(".")]
        assert version >= bound, requirement


def test_manual_names_the_platforms_for_which_google_re2_has_wheels() -> None:
    packages = tomllib.loads((PROJECT / "uv.lock").read_text())["package"]
    [wheels] = [package["wheels"] for package in packages if package["name"] == "google-re2"]
    names = " ".join(wheel["url"] for wheel in wheels)
    manual = (PROJECT / "docs/operations/install.md").read_text()
    assert ("musl systems are not supported" in manual) == ("musllinux" not in names)
    [glibc_minor] = re.findall(r"glibc 2\.(\d+) or later", manual)
    for machine in ("x86_64", "aarch64"):
        assert min(map(int, re.findall(rf"manylinux_2_(\d+)_{machine}", names))) <= int(glibc_minor)


@pytest.mark.parametrize("project", ["pyproject.toml", "client/pyproject.toml"])
@pytest.mark.parametrize("extra", ["azure", "gcp"])
def test_extra_requires_a_version_of_requests_that_can_trust_the_host_cas(project: str, extra: str) -> None:
    requirements = tomllib.loads((PROJECT / project).read_text())["project"]["optional-dependencies"][extra]
    (minimum,) = re.findall(r"\brequests>=([0-9.]+)", " ".join(requirements))
    assert [int(part) for part in minimum.split(".")] >= [2, 32, 5]


def test_aws_extra_has_the_http_client_of_the_sdk_on_every_system() -> None:
    project = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]
    [requirement] = [item for item in project["dependencies"] if item.startswith("aiohttp")]
    assert requirement.partition(";")[0] in project["optional-dependencies"]["awskms"]
