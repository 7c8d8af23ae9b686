"""The text that `operator recover` prints: the list of backups, its report, and the next steps."""

from collections.abc import Iterator
from typing import Any, Final

from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.takeover import describe_activation, describe_space

PATHS_PER_SECTION_MAX: Final = 50

_SECTIONS: Final = {
    "rotated_credentials": "Rotated later, so the recovered credential no longer works",
    "missing_keys": "Keys created later, without which their ciphertexts and signatures are lost",
    "unrevoked_leases": "Later leases whose mount is missing; delete their accounts in the external system",
}

_CREDENTIAL_SECTIONS: Final = {
    "returned_with_credentials": "Deleted later, and back with the credentials of the recovered time",
    "returned_soft_deleted": "Deleted later, and back as soft-deleted",
    "still_deleted": "Still deleted, unless you add -only-revocations",
    "kept": "Created later, and kept",
    "changed": "Changed later, and kept",
    "renamed": "At another path",
    "unchanged": "In their latest state, because of their plugin",
}


def describe_backups(backups: list[dict[str, Any]]) -> Iterator[str]:
    """Yield each history with its periods, gaps and keys, and then how to select one."""
    for backup in backups:
        yield f"Backup:    {backup['name']}{' (default)' if backup['default'] else ''}"
        yield f"Cluster:   {backup['cluster_name'] or '(unnamed)'} ({backup['cluster_id']})"
        if origin := backup["copy_of"]:
            yield f"Copy of:   the series {origin['series']}, as of index {origin['index']} or later"
        for period in backup["periods"]:
            if period["from"] == period["to"]:
                yield f"Snapshot:  {period['from']}, index {period['last_index']}"
            else:
                indexes = f"{period['first_index']} to {period['last_index']}"
                yield f"Period:    {period['from']} to {period['to']}, index {indexes}"
        yield from (f"Gap:       {gap}" for gap in backup["gaps"])
        yield from (f"Keys:      {' or '.join(keys['opens_with'])}, since {keys['since']}" for keys in backup["keys"])
        if backup["error"]:
            yield f"Problem:   {backup['error']}"
        yield ""
    if not any(backup["default"] for backup in backups):
        yield "A recovery needs -backup, with a name or a unique part of one."
    yield "Nothing was decrypted. To test a recovery, replace -list with -config."


def describe_report(report: dict[str, Any]) -> Iterator[str]:
    """Yield what was recovered from where, and then what happened after the recovered time."""
    source = report["source"]
    recovered = report["recovered"]
    later = report["later"]
    counts = (format_count(recovered[f"{noun}s"], noun) for noun in ("record", "secret", "mount"))
    yield f"Cluster:   {source['cluster_name'] or '(unnamed)'} ({source['cluster_id']})"
    yield f"Snapshot:  {source['snapshot']}"
    yield f"Log:       {format_count(source['segments'], 'segment') if source['segments'] else 'none'}"
    yield f"As of:     {recovered['time']}, index {recovered['index']:,}"
    yield f"Contents:  {', '.join(counts)}"
    if later is None:
        return
    revoked = report["revoked"]
    yield f"Later:     known up to {later['time']}, index {later['index']:,}{'' if later['exact'] else ' (incomplete)'}"
    counts_text = " and ".join(format_count(revoked[f"{noun}s"], noun) for noun in ("token", "certificate"))
    if (credentials := report["credentials"]) is None:
        yield f"Revoked:   {counts_text} again; {format_count(revoked['later_leases'], 'later lease')} at activation"
        exceptions = "the revocations"
    else:
        yield f"Revoked:   {counts_text} again"
        yield "Kept:      later tokens, leases, users, keys, mounts and policies, even an intruder's"
        for name, title in _CREDENTIAL_SECTIONS.items():
            yield from _describe_section(title, [{"path": path} for path in credentials[name]])
        exceptions = "credentials and what is kept"
    for name, title in _SECTIONS.items():
        yield from _describe_section(title, report[name])
    yield from _describe_section(f"Later changes, which are undone except for {exceptions}", report["later_changes"])


def _describe_section(title: str, entries: list[dict[str, str]]) -> Iterator[str]:
    if entries:
        yield from ("", f"{title} ({len(entries):,}):")
    yield from map(_describe_entry, entries[:PATHS_PER_SECTION_MAX])
    if len(entries) > PATHS_PER_SECTION_MAX:
        yield f"  ... and {len(entries) - PATHS_PER_SECTION_MAX:,} more, which -format=json lists"


def _describe_entry(entry: dict[str, str]) -> str:
    details = [
        value if name == "operation" else f"{name}: {value}"
        for name, value in entry.items()
        if value and name != "path"
    ]
    return f"  {entry['path']}" + "".join(f" ({detail})" for detail in details)


def describe_plan(result: Any, duration: str) -> Iterator[str]:
    """Yield the disk space that a planned recovery needs. `result` is a `RecoveryResult`."""
    yield from describe_space("recovery", result, duration)
    yield "To write the storage, add -yes."


def describe_success(result: Any, duration: str) -> Iterator[str]:
    """Yield the operator's next steps after a recovery. `result` is a `RecoveryResult`."""
    if result.unseal_threshold:
        keys = (
            "the recovery keys, which are now its unseal keys" if result.has_used_recovery_keys else "its unseal keys"
        )
        yield from describe_activation(duration, f"Unseal it with {result.unseal_threshold} of {keys}.")
    else:
        yield from describe_activation(duration, "It auto-unseals with the configured seal.")
