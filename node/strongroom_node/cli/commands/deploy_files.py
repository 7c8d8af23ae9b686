"""`deploy-files`: write the deployment files that come with the package."""

import shutil
from pathlib import Path
from typing import Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, USAGE_ERROR, CommandFailed

_PACKAGE: Final = Path(__file__).resolve().parents[2]
_SOURCES: Final = (_PACKAGE / "deploy", _PACKAGE.parents[1] / "deploy")
"""The location of the files in an installed package, and in a checkout."""


def _write_files(context: Context) -> int:
    target = Path(context.arguments[0] if context.arguments else "deploy")
    source = next((path for path in _SOURCES if path.is_dir()), _SOURCES[0])
    try:
        if target.exists() and any(target.iterdir()):
            raise CommandFailed(f'Error writing the deployment files: "{target}" is not empty', USAGE_ERROR)
        shutil.copytree(source, target, copy_function=shutil.copy, dirs_exist_ok=True)
    except OSError as error:
        raise CommandFailed(f"Error writing the deployment files: {error}", USAGE_ERROR) from None
    context.streams.print_line(f"Success! Wrote the deployment files to {target}. Start with {target / 'README.md'}.")
    return OK


DEPLOY_FILES: Final = Command(
    "[DIRECTORY]",
    'Writes this version\'s deployment files to a new or empty directory, by default "deploy": systemd units,\n'
    "configurations for load balancers, Helm and Prometheus, and the runbooks.",
    _write_files,
    arguments_max=1,
    has_client=False,
)
