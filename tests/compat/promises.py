"""Check that this build keeps the latest release's interfaces, and opens every release's data.

Usage: `python promises.py [--latest-data] FOLDER`.
FOLDER holds the checkers `surface.py` and `stored.py`, and a folder of recordings for each release, named after its commit.
The PostgreSQL part uses the installed server, or else the unpacked Debian package. With `CI=true` it must run.
"""

import argparse
import importlib.util
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from support.samples.stored import replace_changed_defaults
from support.servers import debian
from support.servers.databases.postgres import running_postgres
from support.servers.released import PROJECT

BINARY = Path(sys.executable).with_name("strongroom")


def load_checker(path: Path) -> Any:
    spec = importlib.util.spec_from_file_location(path.stem, path)
    checker = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(checker)
    return checker


@contextmanager
def run_unpacked_postgresql(_programs: Path) -> Iterator[str]:
    with running_postgres() as server:
        yield server.url


def provide_postgresql(stored: Any) -> None:
    """Point the checker at the unpacked package if PostgreSQL is not installed. Exit under CI if there is neither."""
    if stored.postgresql_programs() is not None:
        return
    server = debian.fetch("postgres")
    if isinstance(server, str):
        if os.environ.get("CI") == "true":
            raise SystemExit(f"PostgreSQL is not installed and cannot be unpacked, and CI must check it: {server}")
        return
    clients = server.program.parent
    if not (clients / "psql").exists():  # installed packages are not unpacked again
        clients = Path("/") / clients.relative_to(server.root)
    os.environ.update(server.environment)  # psql needs the unpacked libpq
    stored.postgresql_programs = lambda: clients
    stored.postgresql = run_unpacked_postgresql


def expect_changed_defaults(stored: Any) -> None:
    """Make the checker expect today's name of each default that was changed on purpose."""
    compare = stored.compare
    stored.compare = lambda before, after, where: compare(replace_changed_defaults(before), after, where)


def select_latest(releases: list[Path]) -> list[Path]:
    """Return the recording of the latest commit, or all recordings if the history lacks one of their commits."""
    command = ["git", "rev-list", "--no-walk", *(release.name for release in releases), "--"]
    commits = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False).stdout  # latest first
    return [release for release in releases if commits.startswith(release.name)] or releases


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--latest-data", action="store_true", help="open only the latest release's data")
    options = parser.parse_args()
    sys.dont_write_bytecode = True  # FOLDER is not ours
    folder = options.folder.resolve()
    releases = sorted({path.parent for path in folder.glob("*/*.json")})
    if not releases:
        raise SystemExit(f"{folder} holds no recorded release")
    stored = load_checker(folder / "stored.py")
    provide_postgresql(stored)
    expect_changed_defaults(stored)
    with_interfaces = select_latest([release for release in releases if (release / "surface.json").exists()])
    print(
        f"-- {', '.join(release.name for release in with_interfaces)}: routes, fields, commands, settings", flush=True
    )
    recordings = [release / "surface.json" for release in with_interfaces]
    surface = [sys.executable, "-B", folder / "surface.py", "check", "--ours", BINARY, "--released", *recordings]
    surface_status = subprocess.run(surface, check=False).returncode
    if options.latest_data:
        releases = select_latest(releases)
    print(f"-- {', '.join(release.name for release in releases)}: stored data", flush=True)
    stored_status = stored.check([str(BINARY)], releases)
    return 1 if surface_status or stored_status else 0


if __name__ == "__main__":
    sys.exit(main())
