"""Present a source record as a write request, so that the API's own field types, limits and validation apply to it."""

from collections.abc import Iterable, Mapping
from typing import Any

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import coerce_fields
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.takeover.errors import Omitted


def build_request(paths: Iterable[Path], pattern: str, data: Mapping[str, Any]) -> Request:
    """Build a request to the path with this pattern. Fields whose value is None are left out.

    Raises Omitted, with the field's name, if the API rejects a value, so that the record is not imported.
    """
    path = next(path for path in paths if path.pattern == pattern)
    fields: dict[str, Any] = {}
    for name, value in data.items():
        if value is None:
            continue
        try:
            fields |= coerce_fields({name: path.fields[name]}, {name: list(value) if type(value) is tuple else value})
        except BadRequest as error:
            raise Omitted(f"its value of {name} is not supported") from error
    return Request(Operation.UPDATE, pattern, declaration=path, fields=fields, has_sudo=True)
