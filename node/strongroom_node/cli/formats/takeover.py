"""The text that `operator takeover` prints: its report, and the next steps.

A takeover converts a Vault or OpenBao backup into our storage. An item is *carried* if it is migrated.
"""

import re
from collections.abc import Iterator
from textwrap import wrap
from typing import Any, Final

from strongroom_node.cli.progress import format_bytes

PATHS_PER_REASON_MAX: Final = 20
REASON_CHARACTERS_MAX: Final = 2000
"""About one screen. The reason for a grant of `*` can name a rule of every other policy."""
_LABEL_WIDTH: Final = 10
_LINE_WIDTH: Final = 100
_NO_BREAK: Final = "\N{NO-BREAK SPACE}"


def describe_report(report: dict[str, Any]) -> Iterator[str]:
    """Yield a summary, and then the changed and the omitted paths by reason."""
    source = report["source"]
    pending_work = report["due"]  # lease revocations and the next rotation
    newest_record_time = source["newest_record"]
    product = f"{source['product']} {source['version']}".rstrip()
    index = f", Raft index {source['raft_index']:,}" if source["raft_index"] else ""
    yield from _format_row("Source", f"{product}, cluster {source['cluster_name'] or '(unnamed)'}{index}")
    yield from _format_row("As of", f"{newest_record_time} (its newest record)" if newest_record_time else "unknown")
    yield from _format_row("Records", _join_counts(report["records"]))
    yield from _format_row("Carried", _join_counts(report["items"]))
    expired_leases = ", ".join(
        f"{_format_count(count, 'leases')} in {path}" for path, count in pending_work["expired_leases"].items()
    )
    target = report.get("target")  # only a handback has one
    revocation = f"revoked when {target} is unsealed" if target else "revoked at activation"
    yield from _format_row("Expired", f"{expired_leases}; {revocation}" if expired_leases else "no leases")
    if target:
        yield from _format_row("Target", target)
    else:
        yield from _format_row("Rotation", pending_work["next_rotation"] or "none scheduled")
    yield from _describe_section("Carried, but changed", report["changed"])
    yield from _describe_section("Omitted", report["omitted"])


def describe_plan(result: Any, duration: str, noun: str = "takeover") -> Iterator[str]:
    """Yield the disk space and the `-omit` flags that a planned takeover or handback needs."""
    yield from describe_space(noun, result, duration)
    if count := len(result.unaccepted_omissions):
        yield f"Review the omissions, and accept the remaining ones ({count:,}) with -omit=PATH or -omit-file."
    yield "To write the storage, add -yes."


def describe_success(result: Any, duration: str) -> Iterator[str]:
    """Yield the operator's next steps after a takeover. `result` is a `TakeoverResult`."""
    keys = f"{result.shares.threshold} of the old {'unseal' if result.source_seal == 'shamir' else 'recovery'} keys"
    if result.target_seal == "shamir":
        unseal_instruction = f"Unseal it with {keys}."
    elif result.shares.threshold:
        unseal_instruction = f"It auto-unseals with the {result.target_seal} seal. Recovery needs {keys}."
    else:
        unseal_instruction = f"It auto-unseals with the {result.target_seal} seal. It has no recovery keys."
    yield from describe_activation(duration, unseal_instruction)


def describe_space(noun: str, result: Any, duration: str) -> Iterator[str]:
    """Yield the duration of a plan, and the `scratch_space` and `storage_space` of its result."""
    yield ""
    yield f"Planning took {duration} and wrote nothing. The {noun} takes about as long, plus write time. It needs:"
    for purpose, space in (("temporary files", result.scratch_space), ("the new storage", result.storage_space)):
        line = f"  {format_bytes(space.needed_bytes)} for {purpose}"
        if space.path:
            warning = ": NOT ENOUGH" if space.needed_bytes > space.free_bytes else ""
            line += f" in {space.path}, where {format_bytes(space.free_bytes)} are free{warning}"
        yield line


def list_storage_warnings(storage_type: str, *, is_written: bool) -> list[str]:
    """Return a warning if the storage that a takeover or a recovery fills cannot be backed up while it runs."""
    if storage_type != "file":
        return []
    remedy = (
        'move it to "raft" with operator migrate' if is_written else 'configure "raft", which works on one node too'
    )
    warning = (
        'WARNING! The new node has "file" storage, which has no snapshots and no scheduled backups: you must stop the'
        f" server to copy its directory. To back up a running server, {remedy}."
    )
    return [warning]


def describe_activation(duration: str, unseal_instruction: str) -> Iterator[str]:
    """Yield the steps from a written storage to an activated cluster."""
    yield ""
    yield f"Success! The storage was written in {duration}. Next:"
    yield f"  1. Start the server. {unseal_instruction}"
    yield "  2. Join the other nodes, and test with real clients. Until activation, no old credential is changed."
    yield "  3. Unless this is a rehearsal, stop the old cluster permanently, and run:"
    yield "     strongroom operator activate -yes"
    yield "  4. Check or schedule the new cluster's backups: strongroom operator backup status"


def describe_handback(result: Any, duration: str) -> Iterator[str]:
    """Yield the operator's next steps after a handback. `result` is a `HandbackResult`."""
    product = result.report["target"]
    kind = "recovery" if result.has_recovery_keys else "unseal"
    yield ""
    yield f"Success! The storage was written in {duration}. Next:"
    yield f"  1. Stop Strongroom permanently. {product} revokes leases and rotates credentials once it is unsealed."
    yield f'  2. Move the "file" storage to Raft with operator migrate, and start {product} without a seal stanza.'
    yield f"  3. Unseal it with {result.shares.threshold} of the current {kind} keys."
    yield "  4. Clients must log in again. So must you: no token has returned, not even a root token."


def describe_catch_up(data: dict[str, Any], duration: str) -> Iterator[str]:
    """Yield the outcome of a catch-up or of its plan, and the next step. `data` is the cluster's response."""
    reuse = f"{data['reused_records']:,} of {data['report']['records']['total']:,} records needed no conversion"
    leases = f"{_format_count(data['own_leases'], 'leases').replace(_NO_BREAK, ' ')} that the cluster issued on hold"
    yield ""
    if data["applied"]:
        yield f"Success! The cluster caught up in {duration}, and is still on hold. {reuse}."
        if queued_count := data.get("queued_revocations"):
            yield f"Of the {leases}, {queued_count:,} could not be revoked yet. The cluster retries with the new data."
        elif data["own_leases"]:
            yield f"It revoked {leases}."
        return
    yield f"Planning took {duration} and changed nothing. {reuse}."
    if data["own_leases"]:
        yield f"The catch-up will revoke {leases}."
    if count := len(data["unaccepted_omissions"]):
        yield f"Review the omissions, and accept the remaining ones ({count:,}) with -omit=PATH or -omit-file."
    yield "To replace the cluster's data, add -yes."


def _describe_section(title: str, entries: list[dict[str, str]]) -> Iterator[str]:
    paths_by_reason: dict[str, list[str]] = {}
    for entry in entries:
        paths_by_reason.setdefault(entry["reason"], []).append(entry["path"])
    if entries:
        yield from ("", f"{title} ({len(entries):,}):")
    for reason, paths in paths_by_reason.items():
        remainder = " ... and more, which -format=json lists" if len(reason) > REASON_CHARACTERS_MAX else ""
        yield f"  {reason[:REASON_CHARACTERS_MAX]}{remainder}:"
        yield from (f"    {path}" for path in paths[:PATHS_PER_REASON_MAX])
        if len(paths) > PATHS_PER_REASON_MAX:
            yield f"    ... and {len(paths) - PATHS_PER_REASON_MAX:,} more, which -format=json lists"


def _format_row(label: str, text: str) -> list[str]:
    padded_label = f"{label}:".ljust(_LABEL_WIDTH)
    indent = " " * _LABEL_WIDTH
    lines = wrap(text, _LINE_WIDTH, initial_indent=padded_label, subsequent_indent=indent, break_on_hyphens=False)
    return [line.replace(_NO_BREAK, " ") for line in lines]


def _join_counts(counts: dict[str, int]) -> str:
    return ", ".join(_format_count(count, name) for name, count in counts.items()) or "nothing"


def _format_count(count: int, plural: str) -> str:
    """Return a count with its noun, such as "1 entity alias", which `_format_row` keeps on one line."""
    noun = re.sub(r"(?<=alias)es$|s$", "", re.sub(r"ies$", "y", plural)) if count == 1 else plural
    return f"{count:,}_{noun}".replace("_", _NO_BREAK)
