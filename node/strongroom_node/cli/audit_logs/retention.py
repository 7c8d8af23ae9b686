"""Compare a log's files with its manifest, to tell what retention deleted from what something else removed."""

from collections.abc import Collection
from dataclasses import dataclass, field
from importlib.util import find_spec

from strongroom_node.audit.files.coverage import format_time
from strongroom_node.audit.files.file_set import describe_error
from strongroom_node.audit.files.manifest import SignedManifest, read_manifest
from strongroom_node.audit.files.names import build_manifest_name
from strongroom_node.cli.audit_logs.reader import LocalLog


@dataclass(slots=True)
class RetentionReport:
    """The result of the comparison for one log."""

    deleted_count: int = 0
    """How many files retention has deleted, according to a manifest with a valid signature."""
    explains_start: bool = False
    """Whether retention alone is the reason why the records that were read start late."""
    faults: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def check_retention(
    log: LocalLog, read_fingerprints: Collection[str], public_keys: Collection[str], *, is_archive: bool
) -> RetentionReport:
    """Check a log. A file counts as present if it is in the directory, or if it was read from elsewhere.

    `public_keys` belong to the rotating devices that wrote the records. An archive needs no valid manifest.
    """
    report = RetentionReport()
    path = log.directory / build_manifest_name(log.file_set.name)
    manifest_problems = report.warnings if is_archive or log.file_set.name not in log.named else report.faults
    try:
        earlier = read_manifest(log.file_set)
        files = log.file_set.list_files()
        signed = read_manifest(log.file_set)  # only a file that both list must have existed in between
    except (OSError, ValueError) as error:
        manifest_problems.append(f"{path}: {describe_error(error) if isinstance(error, OSError) else error}")
        return report
    if earlier is None or signed is None:
        if signed is None and min((file.sequence for file in files if file.sequence), default=0) > 1:
            manifest_problems.append(f"{path} is missing, so nothing shows that retention deleted the earlier files")
        return report
    if not public_keys:
        report.warnings.append(f"{path} cannot be verified: the device is disabled, or the server does not rotate it")
    elif find_spec("cryptography") is None:
        manifest_problems.append(f"{path} cannot be verified without the package cryptography")
    elif any(_is_signed_by(signed, key) for key in public_keys):
        report.deleted_count = signed.manifest.deleted_count
    else:
        manifest_problems.append(f"{path} was changed, or signed by an earlier device")
    fingerprints = {*read_fingerprints, *(file.fingerprint for file in files)}
    report.faults += [
        f"{log.directory / name} is missing or was changed, and retention did not delete it"
        for name, fingerprint in signed.manifest.retained.items()
        if fingerprint not in fingerprints and name in earlier.manifest.retained
    ]
    if start := format_time(signed.manifest.unexplained_before):
        report.warnings.append(f"{path} does not account for the records before {start[:19]}Z")
    was_oldest_read = next(iter(signed.manifest.retained.values()), "") in read_fingerprints
    report.explains_start = bool(report.deleted_count) and was_oldest_read and not start
    return report


def _is_signed_by(signed: SignedManifest, public_key: str) -> bool:
    try:
        signed.verify(public_key)
    except ValueError:
        return False
    return True
