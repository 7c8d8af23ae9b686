"""Writes the files that one evaluation of a template produces: its destination, and those of `writeToFile`."""

import os
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Final

import structlog

from strongroom_client.common.paths import is_file
from strongroom_node.agent.atomic_file import (
    NEW_FILE_MODE,
    FileOptions,
    StaleTemporaryFiles,
    read_regular_file,
    replace_file,
)
from strongroom_node.agent.config.schema import TemplateConfig
from strongroom_node.agent.errors import describe_error
from strongroom_node.agent.template import FileWrite, Result

_log: Final = structlog.get_logger("agent.template")


def write_outputs(
    config: TemplateConfig,
    result: Result,
    default_perms: int = 0,
    *,
    stale_files: StaleTemporaryFiles | None,
    is_rewrite: bool,
) -> bool:
    """Write a complete result, and return whether any file changed. This blocks. Raises OSError.

    The destination comes last, so that a program that watches it finds the other files in place.
    Pass `stale_files` if this process has not written the template yet, so that its temporary files are removed.
    `is_rewrite` means that this result was written before, and is written again only to restore modified files.
    """
    files = [
        _prepare_write(write, is_rewrite=is_rewrite)
        for write in merge_writes(result.writes)
        if not _would_erase_private_key(write)
    ]
    if config.destination:
        options = FileOptions(
            mode=config.perms,
            new_file_mode=default_perms or NEW_FILE_MODE,
            user=config.user,
            group=config.group,
            is_group_readable=True,
            preserve_owner=True,
            backup=config.backup,
            create_directories=config.create_dest_dirs,
        )
        files.append((Path(config.destination), result.output, options))
        if result.certificates:
            _write_certificate_record(config, result, stale_files, is_rewrite=is_rewrite)
    is_changed = False
    for path, contents, options in files:
        if stale_files is not None:
            stale_files.remove(path)
        is_changed |= replace_file(path, contents, options)
    return is_changed


def _write_certificate_record(
    config: TemplateConfig, result: Result, stale_files: StaleTemporaryFiles | None, *, is_rewrite: bool
) -> None:
    """Write the metadata file that maps `pkiCert` certificates to their requests, for reuse after a restart."""
    from strongroom_node.agent import certificate_record  # noqa: PLC0415  -- loads cryptography

    path = certificate_record.build_record_path(config.destination)
    if stale_files is not None:
        stale_files.remove(path)
    options = FileOptions(mode=0o600, user=str(os.geteuid()), create_directories=config.create_dest_dirs)
    try:
        if record := certificate_record.encode_record(config.destination, result):
            replace_file(path, record, options)
        else:
            path.unlink(missing_ok=True)
    except OSError as error:  # not fatal: the certificate must still be written
        if not is_rewrite:
            _log.warning(
                "cannot write the pkiCert metadata file, so the agent will request a new certificate after a restart",
                template=config.name,
                error=describe_error(error),
            )


def merge_writes(writes: Iterable[FileWrite]) -> list[FileWrite]:
    """Combine the writes to each path into one, so that a certificate and its appended chain appear together."""
    by_path: dict[str, FileWrite] = {}
    for write in writes:
        previous = by_path.get(write.path)
        if previous is not None and write.append:
            by_path[write.path] = replace(write, contents=previous.contents + write.contents, append=previous.append)
        else:
            by_path[write.path] = write
    return list(by_path.values())


def _would_erase_private_key(write: FileWrite) -> bool:
    """Detect an empty write over a private key: `.Key` is empty if `pkiCert` signs a CSR."""
    if write.contents:
        return False
    try:
        return is_file(write.path) and b"PRIVATE KEY-----" in Path(write.path).read_bytes()
    except PermissionError:
        return True


def _prepare_write(write: FileWrite, *, is_rewrite: bool) -> tuple[Path, bytes, FileOptions]:
    path, contents = Path(write.path), write.contents
    if write.append and is_file(path):
        existing, _ = read_regular_file(path)
        # Never append the same text twice. A rewrite searches the whole file, because other programs may have
        # appended more text after the earlier write.
        is_already_appended = contents in existing if is_rewrite else existing.endswith(contents)
        contents = existing if is_already_appended else existing + contents
    return path, contents, FileOptions(mode=write.mode, new_file_mode=write.mode, user=write.user, group=write.group)
