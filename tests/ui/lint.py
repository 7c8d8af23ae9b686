"""Check the web UI's JavaScript with Biome and TypeScript from conda-forge. `--write` formats it first."""

import subprocess
import sys

from support.servers.conda import install_environment
from support.servers.debian import PROJECT


def main() -> int:
    prefix = install_environment("javascript")
    commands = (
        [prefix / "bin/biome", "check", "--error-on-warnings", "--max-diagnostics=none", *sys.argv[1:]],
        [prefix / "bin/node", prefix / "lib/node_modules/typescript/bin/tsc", "--project", "jsconfig.json"],
    )
    return max(subprocess.run(command, cwd=PROJECT, check=False).returncode for command in commands)


if __name__ == "__main__":
    sys.exit(main())
