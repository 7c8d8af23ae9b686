"""`deploy-files`: write the deployment files and the manual's pages that come with the package."""

import shutil
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import path_exists, walk_files
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, USAGE_ERROR, CommandFailed
from strongroom_node.cli.manual_links import find_manual_root, list_manual_files, list_release_pages, relocate_links


def _copy_files(root: Path, target: Path) -> None:
    """Copy `deploy/` to `target`, and the manual that its runbooks link to into `target/docs`."""
    shutil.copytree(root / "deploy", target, copy_function=shutil.copy, dirs_exist_ok=True)
    paths = {*(file, file.parent) for file in map(Path, walk_files(root / "deploy"))}  # a link may name a directory
    destinations = {path: target / path.relative_to(root / "deploy") for path in paths}
    for path in (*list_manual_files(root / "docs"), *list_release_pages(root)):
        destinations[path] = target / path.relative_to(root)
        destinations[path].parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, destinations[path])
    for path, destination in destinations.items():
        if path.suffix == ".md":
            destination.write_text(relocate_links(path, destinations, root), "utf-8")


def _write_files(context: Context) -> int:
    target = Path(context.arguments[0] if context.arguments else "deploy")
    try:
        if path_exists(target) and any(target.iterdir()):
            raise CommandFailed(f'Error writing the deployment files: "{target}" is not empty', USAGE_ERROR)
        _copy_files(find_manual_root(), target)
    except OSError as error:
        raise CommandFailed(f"Error writing the deployment files: {error}", USAGE_ERROR) from None
    context.streams.print_line(f"Success! Wrote the deployment files to {target}. Start with {target / 'README.md'}.")
    return OK


DEPLOY_FILES: Final = Command(
    "[DIRECTORY]",
    'Writes this version\'s deployment files to a new or empty directory, by default "deploy": systemd units,\n'
    "configurations for load balancers, Helm and Prometheus, the runbooks, and the manual in docs/.",
    _write_files,
    arguments_max=1,
    uses_api_client=False,
)
