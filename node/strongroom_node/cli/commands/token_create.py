"""`token create`."""

from typing import Any, Final

from strongroom_client.common.durations import format_duration
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.flags import OUTPUT, Flag
from strongroom_node.cli.output import print_secret


def _create_token(context: Context) -> int:
    flags = context.flags
    body: dict[str, Any] = {}
    if flags.get_string("id"):
        body["id"] = flags.get_string("id")
    if flags.get_list("policy"):
        body["policies"] = flags.get_list("policy")
    if flags.get_pairs("metadata"):
        body["meta"] = flags.get_pairs("metadata")
    for name, key in (("ttl", "ttl"), ("explicit-max-ttl", "explicit_max_ttl"), ("period", "period")):
        body[key] = format_duration(flags.get_int(name))
    if flags.get_bool("orphan"):
        body["no_parent"] = True
    if flags.get_bool("no-default-policy"):
        body["no_default_policy"] = True
    body |= {
        "display_name": flags.get_string("display-name"),
        "num_uses": flags.get_int("use-limit"),
        "renewable": flags.get_bool("renewable"),
        "type": flags.get_string("type"),
        "entity_alias": flags.get_string("entity-alias"),
    }
    role = flags.get_string("role")
    if flags.is_provided("role") and not role:
        raise UsageFailed("-role is empty. Name a role, or omit -role for a token with your own policies")
    path = f"auth/token/create/{role}" if role else "auth/token/create"
    return print_secret(context, context.call("Error creating token", "POST", path, body).envelope())


CREATE: Final = Command(
    "[options]",
    """Creates a token. By default, it is a child of the current token and has its policies.
Even with -policy, a child has the policies of your entity and its groups.

    $ vault token create -policy=app -ttl=1h
    $ vault token create -role=ci""",
    _create_token,
    flags=(
        *OUTPUT,
        Flag("display-name", "A display name, shown in logs and token lookups."),
        Flag("entity-alias", "The entity alias to associate with the token; requires -role."),
        Flag("explicit-max-ttl", "The maximum TTL, which renewals cannot exceed.", kind="duration"),
        Flag("id", "A custom token value; requires a root or sudo token."),
        Flag("metadata", "Token metadata as key=value. May be repeated.", kind="key=value"),
        Flag("no-default-policy", 'Do not attach the "default" policy.', kind="bool"),
        Flag(
            "orphan",
            "Create the token without a parent, so that it is not revoked with the current token.",
            kind="bool",
        ),
        Flag("period", "Create a periodic token: each renewal sets this TTL, indefinitely.", kind="duration"),
        Flag("policy", "A policy to attach to the token. May be repeated.", kind="strings", completion="policies"),
        Flag("renewable", "Whether the token is renewable.", kind="bool", default="true"),
        Flag("role", "The token role to create the token against."),
        Flag("ttl", "Initial TTL of the token.", kind="duration", aliases=("lease",)),
        Flag("type", 'The token type: "service" or "batch".', default="service", choices=("service", "batch")),
        Flag("use-limit", "Maximum number of uses; unlimited by default.", kind="int"),
    ),
)
