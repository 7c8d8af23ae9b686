"""`audit enable`, `disable` and `list`."""

from typing import Any, Final

from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.data_input import parse_strings
from strongroom_node.cli.errors import OK, SERVER_ERROR, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import format_go_value
from strongroom_node.cli.output import print_response_warnings, print_value
from strongroom_node.cli.problem_lookup import look_up_problems

DEVICE_KEYS: Final = ("type", "description", "options", "local", "path")


def _enable_device(context: Context) -> int:
    if not context.arguments:
        raise UsageFailed(
            "Error enabling audit device: audit type missing. Valid types include 'file', 'socket' and 'syslog'.",
        )
    flags = context.flags
    kind = context.arguments[0].strip()
    path = (flags.get_string("path").strip("/") or kind) + "/"
    body: dict[str, Any] = {
        "type": kind,
        "description": flags.get_string("description"),
        "options": parse_strings(context.arguments[1:], context.streams),
        "local": flags.get_bool("local"),
    }
    context.call("Error enabling audit device", "PUT", f"sys/audit/{path}", body)
    context.streams.print_line(f"Success! Enabled the {kind} audit device at: {path}")
    return OK


def _disable_device(context: Context) -> int:
    path = context.arguments[0].strip("/") + "/"
    print_response_warnings(context, context.call("Error disabling audit device", "DELETE", f"sys/audit/{path}"))
    context.streams.print_line(f"Success! Disabled audit device (if it was enabled) at: {path}")
    return OK


def _list_devices(context: Context) -> int:
    data = context.call("Error listing audits", "GET", "sys/audit").data()
    devices = {path: data[path] for path in sorted(data) if isinstance(data[path], dict) and "type" in data[path]}
    if context.format != "table":
        return print_value(
            context,
            {path: {key: device[key] for key in DEVICE_KEYS if key in device} for path, device in devices.items()},
        )
    if not devices:
        context.streams.print_line("No audit devices are enabled.")
        return SERVER_ERROR
    if not context.flags.get_bool("detailed"):
        rows = [
            [path, *(format_go_value(device.get(key) or "") for key in ("type", "description"))]
            for path, device in devices.items()
        ]
        context.streams.print_table(("Path", "Type", "Description"), rows)
        return OK
    rows = []
    for path, device in devices.items():
        options = device.get("options")
        sorted_options = sorted(options.items()) if isinstance(options, dict) else []
        rows.append(
            [
                path,
                format_go_value(device.get("type") or ""),
                format_go_value(device.get("description") or ""),
                "local" if device.get("local") else "replicated",
                " ".join(f"{key}={format_go_value(value)}" for key, value in sorted_options),
            ],
        )
    context.streams.print_table(("Path", "Type", "Description", "Replication", "Options"), rows)
    _print_audit_problems(context)
    return OK


def _print_audit_problems(context: Context) -> None:
    """Print the devices that fail on any node. Standard error keeps them out of the table, which scripts parse."""
    context.streams.flush()
    problems = look_up_problems(context)
    if problems is None:
        problems = look_up_problems(context, "sys/problems/public")
        if problems is not None and context.streams.stdout.isatty():
            context.streams.print_stderr(
                f'\nThe state of the devices is unknown; see "{context.program} operator health".'
            )
    if failures := [problem for problem in problems or () if problem["code"].startswith("audit_")]:
        from strongroom_node.cli.commands.health import format_problems  # imports the declarations of all problems

        context.streams.print_stderr(f"\n{format_problems(failures, 0)}")


ENABLE: Final = Command(
    "[options] TYPE [CONFIG K=V...]",
    """Enables an audit device.

    $ vault audit enable file file_path=/var/log/strongroom/audit.log""",
    _enable_device,
    flags=(
        Flag("description", "Description of the device."),
        Flag("local", "Mark the device as local. DR replication still copies it.", kind="bool"),
        Flag("path", "Path of the device; defaults to its type."),
    ),
    arguments_max=UNLIMITED,
    argument_completions=("audit-types",),
)
DISABLE: Final = Command(
    "[options] PATH",
    """Disables an audit device. Values hashed with its salt can no longer be compared.

    $ vault audit disable file/""",
    _disable_device,
    arguments_min=1,
    arguments_max=1,
    argument_completions=("audit-devices",),
)
LIST: Final = Command(
    "[options]",
    """Lists the enabled audit devices.

With -detailed, the table is followed on standard error by each node's failing
devices, with their delay and error. That needs "read" on sys/problems.""",
    _list_devices,
    flags=(FORMAT, Flag("detailed", "Print detailed information.", kind="bool", variable="DETAILED")),
)
