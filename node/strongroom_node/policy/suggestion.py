"""Format a suggested path rule as HCL."""

import json
import math
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from strongroom_node.policy.capability import BITS_BY_NAME
from strongroom_node.policy.permission import Permission
from strongroom_node.sdk.parsing.durations import format_duration


def is_literal_pattern(path: str) -> bool:
    """Return whether a rule with this pattern matches only this path. Policies cannot escape wildcards or templates."""
    has_wildcard = path.endswith("*") or path == "+" or path.startswith("+/") or "/+" in path or "+*" in path
    return not has_wildcard and not any(delimiter in path for delimiter in ("{{", "}}", "${"))


def format_rule(path: str, capabilities: int, constraints: Permission, expires_at: float = 0.0) -> str:
    """Format a rule with these capability bits, the constraints of a permission, and an expiry in Unix seconds."""
    names = [name for name, bit in BITS_BY_NAME.items() if capabilities & bit]
    lines = [f"capabilities = {_format_value(names)}", *_format_constraints(constraints)]
    if expires_at:
        lines.append(f'expiration = "{_format_expiration(expires_at)}"')
    return "\n".join([f"path {_format_value(path)} {{", *(f"  {line}" for line in lines), "}"])


def _format_expiration(expires_at: float) -> str:
    try:
        return datetime.fromtimestamp(expires_at, UTC).isoformat().replace("+00:00", "Z")
    except ValueError, OverflowError, OSError:  # given as Unix seconds, beyond the year 9999
        return str(int(expires_at)) if math.isfinite(expires_at) else "9999-12-31T23:59:59Z"


def _format_constraints(permission: Permission) -> Iterator[str]:
    yield from _format_parameters("allowed_parameters", permission.allowed_parameters)
    yield from _format_parameters("denied_parameters", permission.denied_parameters)
    if permission.required_parameters:
        yield f"required_parameters = {_format_value(list(permission.required_parameters))}"
    if permission.min_wrapping_ttl:
        yield f'min_wrapping_ttl = "{format_duration(permission.min_wrapping_ttl)}"'
    if permission.max_wrapping_ttl:
        yield f'max_wrapping_ttl = "{format_duration(permission.max_wrapping_ttl)}"'
    if permission.page_limit:
        yield f"pagination_limit = {permission.page_limit}"
    if permission.list_filter is not None:
        yield f"list_scan_response_keys_filter_path = {_format_value(permission.list_filter.text)}"


def _format_parameters(key: str, parameters: Mapping[str, Sequence[Any]]) -> Iterator[str]:
    if parameters:
        yield f"{key} = {{"
        for name, values in parameters.items():
            yield f"  {_format_value(name)} = {_format_value(list(values))}"
        yield "}"


def _format_value(value: Any) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(_format_value, value))}]"
    if isinstance(value, dict):
        members = (f"{_format_value(name)} = {_format_value(member)}" for name, member in value.items())
        return f"{{ {', '.join(members)} }}"
    return json.dumps(value, ensure_ascii=False)
