"""Output of values and secrets in the requested format."""

from collections.abc import Callable
from typing import Any

from strongroom_client.json_text import write_json
from strongroom_client.request import escape_markup
from strongroom_client.response import Body, Response, ResponseEnvelope
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, UsageFailed
from strongroom_node.cli.formats.go_format import (
    format_go_value,
    format_quoted_list,
    format_seconds,
    format_warnings,
    is_duration_name,
)
from strongroom_node.cli.formats.table import format_key_value_table
from strongroom_node.cli.streams import OutputFailed

Row = tuple[str, str]
INFINITY = "∞"
PRETTY_UNSUPPORTED = "Could not parse output: cannot use the pretty formatter for this type"


def format_json(value: Any) -> str:
    """Format a value as indented JSON, like Go's encoder."""
    return escape_markup(write_json(value, "  ")).encode("utf-8", "replace").decode()


def format_yaml(value: Any) -> str:
    """Format a value as YAML with sorted keys and no trailing newline."""
    from strongroom_node.cli.formats.yaml_format import dump_yaml

    return dump_yaml(value).rstrip("\n")


def format_value(value: Any, output_format: str) -> str:
    """Format a value as JSON or YAML. Raises UsageFailed for "pretty", which only one command supports."""
    if output_format == "yaml":
        return format_yaml(value)
    if output_format == "pretty":
        raise UsageFailed(PRETTY_UNSUPPORTED)
    return format_json(value)


def print_value(context: Context, value: Any) -> int:
    """Print a value as YAML if that format is requested, and otherwise as JSON."""
    context.streams.print_line(format_value(value, context.format))
    return OK


def print_unrecoverable_output(context: Context, print_output: Callable[[Context], int]) -> int:
    """Print output that cannot be retrieved again, such as keys.

    If standard output fails, as on a full disk, the output is repeated on standard error, provided that is a terminal.
    """
    streams = context.streams
    try:
        code = print_output(context)
        streams.flush()
    except OutputFailed:
        if streams.stderr.isatty():
            streams.print_stderr("The output could not be written. It is shown below, and cannot be retrieved again:\n")
            print_output(context._replace(streams=streams._replace(stdout=streams.stderr)))
        raise
    return code


def print_warnings(context: Context, warnings: list[str] | None) -> None:
    """Print the server's warnings to standard error. Callers skip this when they print the full response."""
    if warnings:
        context.streams.print_stderr(format_warnings(warnings))


def print_response_warnings(context: Context, response: Response) -> None:
    """Print the warnings in the body of a response that is not printed itself."""
    envelope = response.envelope()
    print_warnings(context, envelope.warnings if envelope else None)


def print_secret(context: Context, secret: ResponseEnvelope | None) -> int:
    """Print the requested field, or the entire secret in the requested format."""
    if secret is None:
        return OK
    if context.flags.is_declared("field") and context.flags.get_string("field"):
        print_warnings(context, secret.warnings)
        return print_field(context, get_secret_field(secret, context.flags.get_string("field")))
    if context.format != "table":
        return print_value(context, secret.to_dict())
    print_warnings(context, secret.warnings)
    rows = build_secret_rows(secret)
    if rows:
        context.streams.print_line(format_key_value_table(rows))
    return OK


def print_map_field(context: Context, data: Body) -> int:
    """Print the requested field of a plain dict."""
    return print_field(context, data.get(context.flags.get_string("field")))


def print_field(context: Context, value: Any) -> int:
    """Print only a field's value. Raises UsageFailed if the field does not exist."""
    if value is None:
        raise UsageFailed(f'Field "{context.flags.get_string("field")}" not present in secret')
    is_plain_text = context.format in {"table", "raw"}
    context.streams.print_raw(format_go_value(value) if is_plain_text else format_value(value, context.format))
    return OK


def print_map(context: Context, data: Body, *, titles: dict[str, str] | None = None) -> int:
    """Print a dict as a table sorted by key, or in the requested format. `titles` names and orders the rows."""
    if context.format != "table":
        return print_value(context, data)
    if titles is not None:
        rows = [(title, format_go_value(data[key])) for key, title in titles.items() if key in data]
    else:
        rows = [(key, format_go_value(data[key])) for key in sorted(data)]
    context.streams.print_line(format_key_value_table(rows))
    return OK


def report_no_value(context: Context, path: str) -> int:
    """Report that no value exists at a path, and return exit code 2."""
    context.streams.print_stderr(f"No value found at {path}")
    return SERVER_ERROR


def build_secret_rows(secret: ResponseEnvelope) -> list[Row]:
    """Return the table rows of a secret: lease, token, wrapping, then the data sorted by key."""
    rows: list[Row] = []
    if secret.lease_duration > 0:
        duration = format_seconds(secret.lease_duration)
        if secret.lease_id:
            rows += [("lease_id", secret.lease_id), ("lease_duration", duration)]
            rows.append(("lease_renewable", format_go_value(secret.renewable)))
        else:
            rows.append(("refresh_interval", duration))
    if secret.auth is not None:
        rows += build_auth_rows(secret.auth)
    if secret.wrap_info is not None:
        rows += _build_wrap_rows(secret.wrap_info)
    data = secret.data or {}
    for key in sorted(data):
        value = data[key]
        rows.append((key, format_seconds(value) if is_duration_name(key) else format_go_value(value)))
    return rows


def build_auth_rows(auth: Body) -> list[Row]:
    """Return the table rows of a token. A duration of zero means that it never expires."""
    requirement = auth.get("mfa_requirement")
    if isinstance(requirement, dict):
        return _build_mfa_rows(requirement)
    duration = auth.get("lease_duration") or 0
    rows = [
        ("token", str(auth.get("client_token") or "")),
        ("token_accessor", str(auth.get("accessor") or "")),
        ("token_duration", format_seconds(duration) if duration else INFINITY),
        ("token_renewable", format_go_value(bool(auth.get("renewable")))),
        ("token_policies", format_quoted_list(auth.get("token_policies"))),
        ("identity_policies", format_quoted_list(auth.get("identity_policies"))),
        ("policies", format_quoted_list(auth.get("policies"))),
    ]
    metadata = auth.get("metadata")
    if isinstance(metadata, dict):
        rows += [(f"token_meta_{key}", format_go_value(metadata[key])) for key in sorted(metadata)]
    return rows


def _build_mfa_rows(requirement: Body) -> list[Row]:
    rows = [("mfa_request_id", format_go_value(requirement.get("mfa_request_id", "")))]
    constraints = requirement.get("mfa_constraints")
    for name, constraint in sorted((constraints if isinstance(constraints, dict) else {}).items()):
        methods = constraint.get("any", []) if isinstance(constraint, dict) else []
        for method in methods:
            rows += [
                (f"mfa_constraint_{name}_{method.get('type', '')}_id", format_go_value(method.get("id", ""))),
                (
                    f"mfa_constraint_{name}_{method.get('type', '')}_uses_passcode",
                    format_go_value(method.get("uses_passcode")),
                ),
                (f"mfa_constraint_{name}_{method.get('type', '')}_name", format_go_value(method.get("name", ""))),
            ]
    return rows


def _build_wrap_rows(wrap_info: Body) -> list[Row]:
    rows = [
        ("wrapping_token:", str(wrap_info.get("token") or "")),
        ("wrapping_accessor:", str(wrap_info.get("accessor") or "")),
        ("wrapping_token_ttl:", format_seconds(wrap_info.get("ttl") or 0)),
        ("wrapping_token_creation_time:", _format_go_time(str(wrap_info.get("creation_time") or ""))),
        ("wrapping_token_creation_path:", str(wrap_info.get("creation_path") or "")),
    ]
    if wrap_info.get("wrapped_accessor"):
        rows.append(("wrapped_accessor:", str(wrap_info["wrapped_accessor"])))
    return rows


def _format_go_time(text: str) -> str:
    """Format an RFC 3339 UTC timestamp as Go prints a time: "2026-11-23 19:34:08.99 +0000 UTC"."""
    if not text.endswith("Z"):
        return text
    day, _, time_of_day = text[:-1].partition("T")
    if "." in time_of_day:
        time_of_day = time_of_day.rstrip("0").rstrip(".")
    return f"{day} {time_of_day} +0000 UTC"


_AUTH_FIELDS = {
    "token": "client_token",
    "token_accessor": "accessor",
    "token_duration": "lease_duration",
    "token_renewable": "renewable",
    "token_policies": "token_policies",
    "identity_policies": "identity_policies",
    "policies": "policies",
}
_WRAP_FIELDS = {
    "wrapping_token": "token",
    "wrapping_accessor": "accessor",
    "wrapping_token_ttl": "ttl",
    "wrapping_token_creation_time": "creation_time",
    "wrapping_token_creation_path": "creation_path",
    "wrapped_accessor": "wrapped_accessor",
}


def get_secret_field(secret: ResponseEnvelope, name: str) -> Any:
    """Return the value that `-field` selects, or None if there is none."""
    data = secret.data or {}
    if secret.auth is not None and name in _AUTH_FIELDS:
        return secret.auth.get(_AUTH_FIELDS[name])
    if secret.wrap_info is not None and name in _WRAP_FIELDS:
        return secret.wrap_info.get(_WRAP_FIELDS[name])
    if secret.auth is None and secret.wrap_info is None:
        envelope = {
            "request_id": secret.request_id,
            "lease_id": secret.lease_id,
            "lease_duration": secret.lease_duration,
            "refresh_interval": secret.lease_duration,
            "renewable": secret.renewable,
            "data": data.get("data", data or None),
        }
        return envelope[name] if name in envelope else data.get(name)
    return data.get(name)
