"""`replication link`, `unlink` and `disable`. `link` makes one site a DR secondary of another."""

from contextlib import suppress
from typing import Final

from strongroom_client.environment import get_variable
from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.plans import YES, confirm_plan, report_success
from strongroom_node.cli.commands.replication_site import STREAMING, TIMEOUT, SiteClient
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.progress import ProgressLine


def require_secondary_address(context: Context) -> str:
    """Return the value of `-secondary`. Raises UsageFailed if it is missing or equals the primary's address."""
    address = context.flags.get_string("secondary")
    if not address:
        raise UsageFailed("-secondary is required: the address of the secondary site. -address is the primary's")
    if SiteClient(context, address).address.rstrip("/") == SiteClient(context).address.rstrip("/"):
        raise UsageFailed("-secondary and -address are the same; -address or VAULT_ADDR must name the primary")
    return address


def _link_sites(context: Context) -> int:
    name = context.arguments[0]
    flags = context.flags
    address = require_secondary_address(context)
    primary = SiteClient(context)
    primary_status = primary.read_status()
    secondary_status = SiteClient(context, address, token="").read_status()
    confirm_plan(context, _plan_link(context, primary_status, secondary_status))
    is_new = secondary_status["mode"] == "disabled"
    secondary = SiteClient(context, address, _resolve_secondary_token(context, is_new=is_new))
    with ProgressLine(context.streams.stderr) as progress:
        progress.start_step(1, 2)
        progress.show_elapsed_time("Linking the sites")
        if primary_status["mode"] == "disabled":
            primary.write("enabling the primary", "primary/enable")
        response = primary.write(
            "creating the link",
            "primary/secondary-token",
            id=name,
            secondary_api_addr=flags.get_string("secondary-api-addr"),
            ca_file=flags.get_string("secondary-ca-file"),
        )
        envelope = response.envelope()
        if envelope is None or envelope.wrap_info is None:
            raise CommandFailed(f"Error creating the link: {primary.address} returned no activation token")
        try:
            secondary.write(
                f"activating {secondary.address}",
                "secondary/enable" if is_new else "secondary/update-primary",
                token=envelope.wrap_info["token"],
                primary_api_addr=flags.get_string("primary-api-addr"),
                ca_file=flags.get_string("primary-ca-file"),
                force=flags.get_bool("force"),
            )
        except CommandFailed as error:
            raise CommandFailed(f"{error}\n\n{_clean_up_link(context, primary, error)}") from None
        progress.start_step(2, 2)
        status = secondary.wait_for_state(progress, STREAMING)
    return report_success(context, f"{secondary.address} is replicating from {primary.address}.", status)


def _plan_link(context: Context, primary_status: Body, secondary_status: Body) -> list[str]:
    """Return the steps of `link`. Raises CommandFailed if the roles of the sites do not allow it."""
    primary = SiteClient(context).address
    secondary = SiteClient(context, context.flags.get_string("secondary")).address
    if primary_status["mode"] == "secondary":
        raise CommandFailed(
            f"{primary} is a secondary, in the state {primary_status['state']}. -address must name the primary"
        )
    if secondary_status["mode"] == "primary":
        raise CommandFailed(
            f"{secondary} is a primary. If it was replaced, let the new primary reach it, and wait until it is fenced."
            f' To discard it, first run "{context.program} replication disable" there'
        )
    steps = [f"Make {primary} a primary."] if primary_status["mode"] == "disabled" else []
    steps.append(
        f'Link {secondary} to {primary} as "{context.arguments[0]}". It receives all data and encryption keys.'
    )
    if secondary_status["mode"] == "disabled":
        return [*steps, f"Replace all data of {secondary}, including its tokens."]
    if secondary_status["cluster_id"] != primary_status.get("cluster_id"):
        raise CommandFailed(
            f"{secondary} is the secondary of another cluster."
            f' To discard its data, first run "{context.program} replication disable" there'
        )
    return [
        *steps,
        f"If {secondary} cannot resume from its log position, save a snapshot on it and replace its data.",
    ]


def _resolve_secondary_token(context: Context, *, is_new: bool) -> str | None:
    """Return the token for the secondary, or None to use the user's token.

    The user's token is never sent to a cluster that is not a secondary yet.
    """
    if token := get_variable(context.environment, "SECONDARY_TOKEN"):
        return token
    if not is_new:
        return None
    if context.streams.stdin.isatty() and not context.flags.get_bool("non-interactive"):
        token = context.streams.prompt_hidden("Token of the secondary (will be hidden): ").strip()
    if not token:
        raise UsageFailed(
            "The secondary still has its own tokens. Set VAULT_SECONDARY_TOKEN to one of them. Nothing was changed"
        )
    return token


def _clean_up_link(context: Context, primary: SiteClient, error: CommandFailed) -> str:
    """Revoke the link if the secondary rejected it with a 4xx, to free its name. Return advice for the operator."""
    name = context.arguments[0]
    if 400 <= error.status < 500:
        with suppress(CommandFailed):
            primary.write("revoking the link", "primary/revoke-secondary", id=name)
            hint = " To set force=true, add -force." if "force=true" in str(error) else ""
            return f"The secondary is unchanged, and the link was removed.{hint}"
    return (
        f'Check "{context.program} replication status" at the secondary. If it is not replicating,'
        f' run "{context.program} replication unlink {name}" at the primary, and link the sites again.'
    )


def _unlink_secondary(context: Context) -> int:
    site = SiteClient(context)
    name = context.arguments[0]
    status = site.read_status()
    if status["mode"] != "primary":
        raise CommandFailed(f"{site.address} is not a primary; its mode is {status['mode']}")
    if name not in status["known_secondaries"]:
        secondaries = ", ".join(status["known_secondaries"]) or "none"
        raise CommandFailed(f'{site.address} has no secondary "{name}". Its secondaries: {secondaries}')
    confirm_plan(
        context,
        [
            f'Stop replicating from {site.address} to "{name}". That site keeps its current data.',
            "Rotate the barrier key, if that site has received it.",
        ],
    )
    site.write("revoking the secondary", "primary/revoke-secondary", id=name)
    return report_success(context, f'Unlinked "{name}".')


def _disable_replication(context: Context) -> int:
    site = SiteClient(context)
    mode = site.read_status()["mode"]
    if mode == "disabled":
        raise CommandFailed(f"Replication is not enabled on {site.address}")
    steps = [f"Disable replication on the {mode} {site.address}. It keeps its data, and accepts writes."]
    if mode == "secondary":
        steps.append(
            "Put it on hold: it revokes and rotates none of the primary's credentials"
            f' until you run "{context.program} operator activate".'
        )
    confirm_plan(context, steps)
    site.write("disabling replication", f"{mode}/disable")
    return report_success(context, f"Disabled replication on {site.address}.")


SECONDARY: Final = Flag("secondary", "The address of the secondary site. The TLS options apply to both sites.")

LINK: Final = Command(
    "[options] NAME",
    """Sets up replication from the primary at -address to the site at -secondary, under a new NAME,
and waits until it has caught up. This replaces the secondary's data. It also relinks a site
that was fenced or unlinked. The activation token is never shown.

A site that is linked for the first time needs one of its own tokens. The command reads it
from VAULT_SECONDARY_TOKEN, or prompts for it.

    $ vault replication link -secondary=https://west.example.com:8200 -yes west""",
    _link_sites,
    flags=(
        FORMAT,
        SECONDARY,
        Flag(
            "force",
            "Discard a new secondary's mounts and policies, or a linked secondary's newer timeline.",
            kind="bool",
        ),
        Flag("primary-api-addr", "The address that the secondary connects to. Default: the primary's api_addr."),
        Flag("secondary-api-addr", "The address that the primary connects to. Default: the secondary's api_addr."),
        Flag("primary-ca-file", "A file on the secondary's nodes with the CA of the primary's listeners."),
        Flag("secondary-ca-file", "A file on the primary's nodes with the secondary's CA. Default: the primary's CA."),
        TIMEOUT,
        YES,
    ),
    arguments_min=1,
    arguments_max=1,
)
UNLINK: Final = Command(
    "[options] NAME",
    """Revokes a secondary of the primary at -address, and rotates the barrier key.

    $ vault replication unlink -yes west""",
    _unlink_secondary,
    flags=(FORMAT, YES),
    arguments_min=1,
    arguments_max=1,
)
DISABLE: Final = Command(
    "[options]",
    """Disables replication on a site, which keeps its data and accepts writes. To fail over from a
primary, use "replication promote" instead.

    $ vault replication disable -yes""",
    _disable_replication,
    flags=(FORMAT, YES),
)
