"""`?help=1`: help text generated from path declarations."""

from collections.abc import Mapping

import msgspec

from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.fields import Field, Ignored, KeyValue, Name, Unsupported
from strongroom_node.sdk.path import Path, PathTable
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import EncodedResponse, Response

_OPERATIONS = (
    Operation.READ,
    Operation.HEAD,
    Operation.CREATE,
    Operation.UPDATE,
    Operation.PATCH,
    Operation.DELETE,
    Operation.LIST,
    Operation.SCAN,
)

_TYPE_NAMES_BY_CLASS = {Name: "lowercase string", KeyValue: "keypair", Ignored: "ignored", Unsupported: "unsupported"}
_TYPE_NAMES_BY_FORMAT = {"seconds": "duration (sec)", "unix-time": "time"}
_TYPE_NAMES_BY_JSON_TYPE = {
    "string": "string",
    "integer": "int",
    "number": "float",
    "boolean": "bool",
    "array": "slice",
    "object": "map",
}


def build_path_help(kind: EngineType, table: PathTable, request: Request) -> Response:
    """Return help for the requested path, or for the engine at the mount's root. As in Vault, it has no envelope."""
    if request.relative.strip("/") and request.declaration is not None:
        text = _format_path_help(request, request.declaration)
    else:
        text = _format_engine_help(kind, table)
    return Response(raw=EncodedResponse(200, msgspec.json.encode({"help": text, "see_also": None})))


def _format_path_help(request: Request, path: Path) -> str:
    lines = [f"Request:        {request.relative}", f"Matching Route: ^{path.pattern}$", "", path.help]
    lines += _format_fields("PARAMETERS", path.all_fields)
    lines += _format_fields(
        "RESPONSE", {name: path.response_fields[name] for name in path.response_fields if name not in path.captures}
    )
    if path.raw_content_types:
        lines += ["", "## BODIES", "", f"    {', '.join(sorted(path.raw_content_types))}"]
    if token_requirement := _describe_token_requirement(path):
        lines += ["", "## TOKEN", "", f"    {token_requirement}"]
    operations = [operation.value for operation in _OPERATIONS if path.handler(operation) is not None]
    lines += ["", "## OPERATIONS", "", f"    {', '.join(operations)}"]
    if path.description:
        lines += ["", "## DESCRIPTION", "", path.description]
    return "\n".join(lines) + "\n"


def _format_fields(title: str, fields: Mapping[str, Field]) -> list[str]:
    lines = ["", f"## {title}"] if fields else []
    for name, declaration in sorted(fields.items()):
        kind = _get_type_name(declaration) + (", secret" if declaration.secret else "")
        lines += ["", f"    {name} ({kind})", f"        {declaration.description}"]
    return lines


def _get_type_name(field: Field) -> str:
    """Return Vault's name for a field's type. Vault has no counterpart of `any`, `ignored` and `unsupported`."""
    for field_class, name in _TYPE_NAMES_BY_CLASS.items():
        if isinstance(field, field_class):
            return name
    json_type_name = _TYPE_NAMES_BY_JSON_TYPE.get(field.schema.get("type", ""), "any")
    return _TYPE_NAMES_BY_FORMAT.get(field.schema.get("format", ""), json_type_name)


def _describe_token_requirement(path: Path) -> str:
    """Describe the path's token requirement if it differs from the normal policy check."""
    if path.unauthenticated:
        return "No token is required."
    if path.any_token:
        return "Any valid token is accepted, regardless of its policies."
    return "The token also needs the sudo capability." if path.sudo else ""


def _format_engine_help(engine_type: EngineType, table: PathTable) -> str:
    lines = ["## DESCRIPTION", "", engine_type.help or engine_type.summary, "", "## PATHS", ""]
    lines.append("The following paths are supported by this engine. To view help for")
    lines.append("any of the paths below, use the help command with any route matching")
    lines.append("the path pattern. Depending on the policy of your token, some may be denied.")
    for path in table.paths:
        lines += ["", f"    ^{path.pattern}$", f"        {path.help}"]
    return "\n".join(lines) + "\n"
