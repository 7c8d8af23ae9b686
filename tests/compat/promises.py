"""Check that this build keeps what earlier releases offered and stored: `python promises.py FOLDER`.

FOLDER holds the checkers `surface.py` and `stored.py`, and a folder of recordings for each release.
The PostgreSQL part uses the installed server, or else the unpacked Debian package. With `CI=true` it must run.
"""

import importlib.util
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from support.servers import debian
from support.servers.databases.postgres import running_postgres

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


def main() -> int:
    sys.dont_write_bytecode = True  # FOLDER is not ours
    folder = Path(sys.argv[1]).resolve()
    releases = sorted({path.parent for path in folder.glob("*/*.json")})
    if not releases:
        raise SystemExit(f"{folder} holds no recorded release")
    stored = load_checker(folder / "stored.py")
    provide_postgresql(stored)
    failures = 0
    for release in releases:
        print(f"-- {release.name}: routes, fields, commands, flags, settings", flush=True)
        surface = [folder / "surface.py", "check", "--released", release / "surface.json", "--ours", BINARY]
        failures += subprocess.run([sys.executable, "-B", *surface], check=False).returncode != 0
    print(f"-- {', '.join(release.name for release in releases)}: stored data", flush=True)
    failures += stored.check([str(BINARY)], releases) != 0
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
