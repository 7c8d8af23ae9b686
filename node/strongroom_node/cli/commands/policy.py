"""`policy read`, `write`, `list`, `delete` and `fmt`."""

from typing import Final

from strongroom_client.common.files import write_atomically
from strongroom_client.decoding import decode_document
from strongroom_client.errors import UNKNOWN_NAMESPACE
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.engines import CAPABILITIES, list_visible_engines
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT
from strongroom_node.cli.formats.go_format import wrap_text
from strongroom_node.cli.output import print_value, print_warnings
from strongroom_node.cli.streams import STDIN_LABEL, read_file

_LOST_RESTRICTION_MESSAGE: Final = (
    "a deny or a constraint would not apply. Correct its path, or keep the rule and repeat it for the right path."
)


def _normalize_name(context: Context) -> str:
    """Return the policy name in lowercase, as the server stores it, and report if it was converted."""
    raw_name = context.arguments[0]
    name = raw_name.lower()
    if name != raw_name:
        context.streams.print_stderr(f'Policy name was converted from "{raw_name}" to "{name}"')
    return name


def _read_policy(context: Context) -> int:
    name = _normalize_name(context)
    try:
        data = context.call(f"Error reading policy named {name}", "GET", f"sys/policies/acl/{name}").data()
    except CommandFailed as error:
        if error.status == 404 and UNKNOWN_NAMESPACE not in str(error):
            raise CommandFailed(f"No policy named: {name}") from error
        raise
    rules = str(data.get("policy") or data.get("rules") or "")
    if context.format != "table":
        return print_value(context, {"policy": rules})
    context.streams.print_line(rules.strip())
    return OK


def _write_policy(context: Context) -> int:
    from strongroom_node.policy.mistakes.kv_paths import find_misplaced_rules  # loads the HCL parser

    path = context.arguments[1]
    if path == "-":
        rules = context.streams.read_text()
    else:
        try:
            rules = decode_document(read_file(path), path)
        except ValueError as error:
            raise CommandFailed(f"Error opening policy file: {error}") from error
    if not rules.strip():
        source = STDIN_LABEL if path == "-" else path
        raise UsageFailed(f"The policy in {source} is blank. To store one without rules, write a comment.")
    name = _normalize_name(context)
    error_prefix = f"Error uploading policy {name}"
    engines = list_visible_engines(context, error_prefix)
    kv_mounts = {path for path, entry in engines.items() if str((entry.get("options") or {}).get("version")) == "2"}
    misplaced_rules = list(find_misplaced_rules(rules, kv_mounts))
    if errors := [rule.message for rule in misplaced_rules if rule.loses_restriction]:
        raise UsageFailed("\n".join([f"{error_prefix}: {_LOST_RESTRICTION_MESSAGE}", *errors]))
    try:
        secret = context.call(error_prefix, "PUT", f"sys/policies/acl/{name}", {"policy": rules}).envelope()
    except CommandFailed as error:
        if "invalid capability" in str(error):
            raise CommandFailed(f"{error}\n\nCapabilities are: {CAPABILITIES}.") from error.__cause__
        raise
    print_warnings(context, secret.warnings if secret is not None else None)
    for rule in misplaced_rules:
        context.streams.print_stderr(wrap_text(f"WARNING! {rule.message}", 0))
    context.streams.print_line(f"Success! Uploaded policy: {name}")
    return OK


def _list_policies(context: Context) -> int:
    response = context.call(
        "Error listing policies", "GET", "sys/policies/acl", query={"list": "true"}, not_found_ok=True
    )
    data = response.data()
    policy_names = data.get("keys") or data.get("policies")
    names = [str(name) for name in policy_names] if isinstance(policy_names, list) else []
    if context.format != "table":
        return print_value(context, names)
    for name in names:
        context.streams.print_line(name)
    return OK


def _delete_policy(context: Context) -> int:
    name = _normalize_name(context)
    context.call(f"Error deleting {name}", "DELETE", f"sys/policies/acl/{name}")
    context.streams.print_line(f"Success! Deleted policy: {name}")
    return OK


def _format_policy(context: Context) -> int:
    import os

    from strongroom_node.cli.formats.hcl_format import FormatFailed, format_hcl

    path = os.path.expanduser(context.arguments[0])  # noqa: PTH111
    try:
        formatted = format_hcl(decode_document(read_file(path), path))
    except FormatFailed as error:
        raise UsageFailed(f"Failed to parse policy: {error}") from error
    except ValueError as error:
        raise UsageFailed(f"Error reading source file: {error}") from error
    try:
        write_atomically(os.path.realpath(path), formatted.encode(), os.stat(path).st_mode & 0o777)  # noqa: PTH116
    except OSError as error:
        raise UsageFailed(f"Error writing {path}: {(error.strerror or '').lower()}") from error
    context.streams.print_line(f"Success! Formatted policy: {path}")
    return OK


READ: Final = Command(
    "[options] NAME",
    """Prints a policy's rules.

    $ vault policy read app""",
    _read_policy,
    flags=(FORMAT,),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("policies",),
)
WRITE: Final = Command(
    "[options] NAME PATH",
    """Uploads a policy from a file, or from standard input with "-".

    $ vault policy write app app.hcl""",
    _write_policy,
    arguments_min=2,
    arguments_max=2,
    argument_completions=("policies", "files"),
)
LIST: Final = Command("[options]", "Lists the names of the policies.", _list_policies, flags=(FORMAT,))
DELETE: Final = Command(
    "[options] NAME",
    """Deletes a policy. Tokens that have it lose its permissions immediately.

    $ vault policy delete app""",
    _delete_policy,
    arguments_min=1,
    arguments_max=1,
    argument_completions=("policies",),
)
FMT: Final = Command(
    "[options] PATH",
    """Formats a local policy file in place.

    $ vault policy fmt app.hcl""",
    _format_policy,
    arguments_min=1,
    arguments_max=1,
    uses_api_client=False,
    argument_completions=("files",),
)
