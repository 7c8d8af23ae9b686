"""Build a release's packages, wheels, constraints, SBOM and checksums in `dist/`. `make release` runs this script.

With a version, first declare the current commit to be that release, and record its data for the upgrade tests.
"""

import argparse
import re
import shutil
import subprocess
import sys
from pathlib import Path

import build_version
from packager.archives import write_checksums
from packager.commands import PROJECT, require_programs, run

DIST = PROJECT / "dist"


def find_obstacle(project: Path, version: str) -> str:
    """Return why the tree cannot become a release with this version, or ""."""
    if not re.fullmatch(r"\d+\.\d+\.\d+", version):
        return f'"{version}" is not a version such as 1.2.3'
    if (project / "tests/vectors/releases" / version).exists():
        return f"{version} is already released; `make release` without VERSION builds its files again"
    if any(path.name not in {"README.md", "template.md"} for path in (project / "changelog.d").iterdir()):
        return "changelog.d has fragments: build the changelog first, as changelog.d/README.md describes"
    if not re.search(
        rf"^## {re.escape(version)}\b(?! \(unreleased)", (project / "CHANGELOG.md").read_text(), re.MULTILINE
    ):
        return f"CHANGELOG.md has no section for {version}, or calls it unreleased"
    return ""


def require_release_run(project: Path) -> None:
    """Exit unless every group of `.ci/run release` has passed on the current commit."""
    # The script's standard error lists what failed before it passed.
    if missing := subprocess.check_output([project / ".ci/run", "missing"], text=True).split():  # noqa: S603 - our script
        raise SystemExit(f"these have not passed on this commit: {', '.join(missing)}. Run `.ci/run release` first")


def declare_release(version: str) -> None:
    """Record the data of the current commit, and write the version and its source hash to `build_version.py`."""
    if obstacle := find_obstacle(PROJECT, version):
        raise SystemExit(obstacle)
    require_release_run(PROJECT)
    print(run(sys.executable, "tests/vectors/make_release.py", version, "HEAD"), end="")
    path = Path(build_version.__file__)
    text = path.read_text()
    for name, value in (("RELEASE", version), ("RELEASE_SOURCE_SHA256", build_version.hash_source(PROJECT))):
        text = re.sub(rf"^{name} = .*$", f'{name} = "{value}"', text, flags=re.MULTILINE)
    path.write_text(text)


def main() -> None:
    """Declare a release if a version is given, and build the files of the current release."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version", nargs="?", help="the version of a new release")
    options = parser.parse_args()
    require_programs("dpkg-deb", "micromamba", "strip")
    if run("git", "status", "--porcelain"):
        raise SystemExit("a release is built from a commit: commit or discard your changes first")
    if options.version:
        declare_release(options.version)
    elif build_version.VERSION != build_version.RELEASE:
        raise SystemExit(f"the source has changed since {build_version.RELEASE}: run `make release VERSION=x.y.z`")
    shutil.rmtree(DIST, ignore_errors=True)
    for project in (PROJECT, PROJECT / "client"):
        run(sys.executable, "-m", "pip", "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", DIST, project)
    run(sys.executable, "-m", "packager", "--output", DIST)
    shutil.copy(PROJECT / "requirements/constraints.txt", DIST)
    write_checksums(DIST)
    print(*sorted(path.relative_to(PROJECT) for path in DIST.iterdir()), sep="\n")
    if options.version:
        print(f"Commit build_version.py and tests/vectors, and tag v{options.version}.")


if __name__ == "__main__":
    main()
