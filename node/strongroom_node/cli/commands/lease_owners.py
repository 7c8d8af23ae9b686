"""`lease owners` and `lease revoke-owner`.

An owner is the application that holds a lease, identified by the entity, auth mount and role of its token.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.usage_reports import format_owner_name, format_time
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, SERVER_ERROR, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_response_warnings, print_value
from strongroom_node.cli.progress import ProgressLine

_COUNT_COLUMNS: Final = {
    "Tokens": "tokens",
    "Secrets": "secrets",
    "Issued Last Hour": "issued_last_hour",
    "Expiring Next Hour": "expiring_next_hour",
}


_DENIED_COUNT_FIELD: Final = "hidden"
"""The response field that counts the leases to which the token's policies deny access."""


def _fetch_pages(context: Context, path: str, query: dict[str, str]) -> Iterator[dict[str, Any]]:
    """Yield the data of each response until the server has scanned all leases."""
    cursor = ""
    counts = Counter[str]()
    with ProgressLine(context.streams.stderr) as progress:
        while True:
            progress.show_count("Scanning", counts["scanned"], "leases", counts["total"])
            try:
                data = context.call("Error scanning leases", "GET", path, query={**query, "after": cursor}).data()
            except CommandFailed as error:
                if error.is_not_found:
                    break
                raise
            yield data
            counts.update({name: data.get(name, 0) for name in (_DENIED_COUNT_FIELD, "scanned", "total")})
            if not (cursor := data.get("next", "")):
                break
    _warn_of_denied_leases(context, counts[_DENIED_COUNT_FIELD])


def _warn_of_denied_leases(context: Context, count: int) -> None:
    if count:
        context.streams.print_stderr(
            f"WARNING! Skipped {format_count(count, 'lease')}: this token's policies deny access."
        )


def _fetch_owners(context: Context) -> list[dict[str, Any]]:
    """Return the owners with their counts summed over all pages, in descending order of lease count."""
    owners: dict[str, dict[str, Any]] = {}
    for page in _fetch_pages(context, "sys/leases/owners", {"list": "true"}):
        for owner_id, owner in page.get("key_info", {}).items():
            total = owners.get(owner_id)
            if total is None:
                owners[owner_id] = {"id": owner_id, **owner}
                continue
            for name in ("leases", *_COUNT_COLUMNS.values()):
                total[name] += owner[name]
            for name in owner.keys() & {"revoking", "revocations_failing"}:  # 0.10.0 omits them
                total[name] = total.get(name, 0) + owner[name]
            total["paths"] = dict(Counter(total["paths"]) + Counter(owner["paths"]))
    return sorted((owner for owner in owners.values() if owner["leases"]), key=lambda owner: -owner["leases"])


def _parse_owner_id(context: Context) -> str:
    owner_id = context.arguments[0]
    if not (owner_id.isascii() and owner_id.isalnum()):
        raise UsageFailed(f'Invalid owner ID. To list the owners, run "{context.program} lease owners"')
    return owner_id


def _list_owners(context: Context) -> int:
    if context.arguments:
        return _list_leases(context, _parse_owner_id(context))
    owners = _fetch_owners(context)
    if context.format != "table":
        return print_value(context, owners)
    if not owners:
        context.streams.print_line("No leases are visible to this token.")
        return OK
    rows = [
        [owner["id"], format_owner_name(owner), *(f"{owner[name]:,}" for name in _COUNT_COLUMNS.values())]
        for owner in owners
    ]
    context.streams.print_table(("ID", "Owner", *_COUNT_COLUMNS), rows)
    return OK


def _list_leases(context: Context, owner_id: str) -> int:
    pages = _fetch_pages(context, f"sys/leases/owners/{owner_id}", {"limit": "5000"})
    leases = [lease for page in pages for lease in page["leases"]]
    if not leases:
        raise CommandFailed(f"No leases have the owner {owner_id}")
    if context.format != "table":
        return print_value(context, leases)
    rows = [
        [
            escape_controls(lease["lease_id"]),
            lease["type"],
            *map(format_time, (lease["issue_time"], lease["expire_time"])),
        ]
        for lease in leases
    ]
    context.streams.print_table(("Lease ID", "Type", "Issued", "Expires"), rows)
    for error, count in Counter(filter(None, (lease.get("revocation_error") for lease in leases))).items():
        context.streams.print_stderr(
            f"WARNING! The revocation of {format_count(count, 'lease')} fails: {escape_controls(error)}"
        )
    return OK


def _revoke_owner(context: Context) -> int:
    owner_id = _parse_owner_id(context)
    keeps_tokens = context.flags.get_bool("keep-tokens")
    if not context.flags.get_bool("yes"):
        return _print_plan(context, owner_id, keeps_tokens=keeps_tokens)
    totals, cursor = {"tokens": 0, "secrets": 0, _DENIED_COUNT_FIELD: 0}, ""
    counts = Counter[str]()
    with ProgressLine(context.streams.stderr) as progress:
        while True:
            progress.show_count("Scanning and revoking", counts["scanned"], "leases", counts["total"])
            body = {"after": cursor, "keep_tokens": keeps_tokens}
            response = context.call("Error revoking leases", "PUT", f"sys/leases/revoke-owner/{owner_id}", body)
            if response.json().get("warnings"):
                progress.clear()
                print_response_warnings(context, response)
            data = response.data()
            counts.update({name: data.get(name, 0) for name in ("scanned", "total")})
            totals = {name: count + data.get(name, 0) for name, count in totals.items()}
            cursor = data["next"]
            if not cursor:
                break
    if context.format != "table":
        print_value(context, totals)
    elif not any(totals.values()):
        context.streams.print_line(f"The owner {owner_id} has no leases to revoke.")
    else:
        tokens = format_count(totals["tokens"], "token")
        secrets = format_count(totals["secrets"], "secret")
        prefix = "" if totals[_DENIED_COUNT_FIELD] else "Success! "
        context.streams.print_line(f"{prefix}Revoked {tokens} and queued {secrets}.")
    _warn_of_denied_leases(context, totals[_DENIED_COUNT_FIELD])
    return SERVER_ERROR if totals[_DENIED_COUNT_FIELD] else OK


def _print_plan(context: Context, owner_id: str, *, keeps_tokens: bool) -> int:
    owner = next((owner for owner in _fetch_owners(context) if owner["id"] == owner_id), None)
    if owner is None:
        raise UsageFailed(f'No leases have the owner {owner_id}. "{context.program} lease owners" lists the owners')
    if context.format != "table":
        print_value(context, owner)
        return PENDING
    tokens = "" if keeps_tokens else f"{format_count(owner['tokens'], 'token')} with all child tokens, and "
    secrets = format_count(owner["secrets"], "secret")
    context.streams.print_line(f"This would revoke {tokens}{secrets} of {format_owner_name(owner)}.")
    context.streams.print_line("To apply the plan, run the command again with -yes.")
    return PENDING


OWNERS: Final = Command(
    "[options] [ID]",
    """Counts the tokens and leased secrets of each application, largest first. With an
owner's ID, lists that owner's leases. Needs sudo on sys/leases/owners.

    $ vault lease owners""",
    _list_owners,
    flags=(FORMAT,),
    arguments_max=1,
)
REVOKE_OWNER: Final = Command(
    "[options] ID",
    """Revokes the tokens and leased secrets of one application. Without -yes, it prints what
it would revoke and exits with 2. It also exits with 2 if a policy denied access to a lease.
The application can still log in again.

    $ vault lease revoke-owner -yes 3f1c9a7be0d24c55""",
    _revoke_owner,
    flags=(
        FORMAT,
        Flag("keep-tokens", "Revoke only the secrets.", kind="bool"),
        Flag("yes", "Revoke, instead of printing the plan.", kind="bool"),
    ),
    arguments_min=1,
    arguments_max=1,
)
