"""The OpenAPI 3 document, generated from the path declarations that also drive routing and validation."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from strongroom_node.core.bootstrap import PRODUCT_VERSION
from strongroom_node.core.components import Components
from strongroom_node.sdk.concurrency.pacing import Pacer, iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Placeholder
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.openapi import direct, external, hints
from strongroom_node.system.operation_names import get_mount_parameter, get_operation_id

_VERBS = {
    Operation.READ: "get",
    Operation.HEAD: "head",
    Operation.LIST: "get",
    Operation.UPDATE: "post",
    Operation.PATCH: "patch",
    Operation.DELETE: "delete",
}
_PLACEHOLDER = re.compile(r"\{(\w+)[+*]?\}")
_ERRORS = {
    "4XX": {
        "description": "The request was rejected.",
        "content": {"application/json": {"schema": {"$ref": "#/components/schemas/Errors"}}},
    },
    "5XX": {
        "description": "The node could not handle the request.",
        "content": {"application/json": {"schema": {"$ref": "#/components/schemas/Errors"}}},
    },
}

TENANT_DOCUMENT_BYTES_MAX: Final = 16 << 20
"""The limit outside the root namespace. Each PKI mount, a record of 400 bytes, adds hundreds of kilobytes."""


async def list_visible_mounts(components: Components, request: Request) -> tuple[str, ...]:
    """Return the paths of the mounts that the token may see. `sys/` and `auth/token/` are always visible."""
    authorizer = None if request.auth is None else await components.authorizers.load(request)
    return tuple(
        [
            path
            async for path, mount in iter_time_sliced(sorted(components.mounts.all().items()))
            if mount.config.listing_visibility == "unauth"
            or path in {"sys/", "auth/token/"}
            or (authorizer is not None and authorizer.has_mount_access(path))
        ]
    )


async def encode_document(
    components: Components,
    mount_paths: tuple[str, ...],
    plugin_documents: Mapping[str, bytes],
    *,
    generic_mount_paths: bool,
) -> bytes:
    """Build the OpenAPI document for the given mounts as JSON.

    The function regularly yields to the event loop. A mount that is disabled before it is reached is omitted.
    """
    builder, described_types, pacer = _DocumentBuilder(), set[str](), Pacer()
    for mount_path in mount_paths:
        mount = components.mounts.all().get(mount_path)
        if mount is None or (generic_mount_paths and get_mount_parameter(mount) in described_types):
            continue  # generic paths are the same for all mounts of a type
        if builder.size_bytes > TENANT_DOCUMENT_BYTES_MAX and not components.namespace.is_root:
            raise BadRequest("the namespace has too many mounts for one document; set generic_mount_paths or mount")
        described_types.add(get_mount_parameter(mount))
        if mount_path in plugin_documents:
            _add_plugin_document(builder, mount, plugin_documents[mount_path], generic=generic_mount_paths)
            continue
        declarations = components.router.get_route(mount).table.paths
        # `direct.PATHS` declares the `sys/` paths that are handled before routing.
        for path in (*direct.PATHS, *declarations) if mount_path == "sys/" else declarations:
            _add_path(builder, mount, path, generic=generic_mount_paths)
            await pacer.add_work()
    return msgspec.json.encode(_describe_document(builder))


def _describe_document(builder: _DocumentBuilder) -> dict[str, Any]:
    return {
        "openapi": "3.0.2",
        "info": {
            "title": "Strongroom API",
            "description": "The HTTP API of Strongroom, compatible with HashiCorp Vault. All routes begin with `/v1/`.",
            "version": PRODUCT_VERSION,
            "license": {"name": "Apache-2.0", "url": "https://www.apache.org/licenses/LICENSE-2.0"},
        },
        "paths": builder.paths,
        "security": [{"token": []}],
        "components": {
            "schemas": {
                "Errors": {
                    "type": "object",
                    "required": ["errors"],
                    "properties": {"errors": {"type": "array", "items": {"type": "string"}}},
                },
                **builder.body_schemas,
            },
            "securitySchemes": {"token": {"type": "apiKey", "in": "header", "name": "X-Vault-Token"}},
        },
    }


class _DocumentBuilder:
    """The document under construction: its paths, its body schemas by name, and the operation IDs in use.

    Paths and schemas are stored as JSON, so that the final encoding and the garbage collector need not visit them.
    """

    def __init__(self) -> None:
        self.paths: dict[str, msgspec.Raw] = {}
        self.body_schemas: dict[str, msgspec.Raw] = {}
        self._operation_ids: set[str] = set()
        self.size_bytes = 0

    def encode(self, item: Any) -> msgspec.Raw:
        """Encode a path or a schema, and count its size."""
        encoded = msgspec.json.encode(item)
        self.size_bytes += len(encoded)
        return msgspec.Raw(encoded)

    def reserve_operation_id(self, preferred_id: str, generated_id: str) -> str:
        """Reserve a unique operation ID. Of several mounts of one type, only the first gets Vault's ID."""
        name = generated_id if not preferred_id or preferred_id in self._operation_ids else preferred_id
        self._operation_ids.add(name)
        return name

    def add_body_schema(
        self, operation: str, suffix: str, properties: dict[str, Any], required: Sequence[str] = ()
    ) -> str:
        """Add the schema of an operation's request or response body, and return its name."""
        name = "".join(word[:1].upper() + word[1:] for word in operation.split("-")) + suffix
        schema: dict[str, Any] = {"type": "object", "properties": properties}
        if required:
            schema["required"] = list(required)
        self.body_schemas[name] = self.encode(schema)
        return name


def _add_plugin_document(builder: _DocumentBuilder, mount: Mount, data: bytes, *, generic: bool) -> None:
    """Add the paths of a plugin's own OpenAPI document, below its mount and with unique operation IDs."""
    items, schemas = external.parse_document(data)
    mount_parameter = get_mount_parameter(mount)
    prefix = f"{'auth/' if mount.is_auth else ''}{{{mount_parameter}}}/" if generic else mount.path
    for relative_path, item in items.items():
        url = f"/{prefix}{relative_path.lstrip('/')}"
        if generic:
            item["parameters"].append(_describe_mount_parameter(mount_parameter, mount))
        for operation in external.list_operations(item):
            preferred_id = operation["operationId"]
            generated_id = re.sub(r"[^0-9A-Za-z]+", "-", mount.path + preferred_id)
            operation["operationId"] = builder.reserve_operation_id(preferred_id, generated_id)
            operation["x-strongroom-id"] = generated_id
        builder.paths[url] = builder.encode(item)
    for name, schema in schemas.items():
        if name != "Errors":
            builder.body_schemas.setdefault(name, builder.encode(schema))


def _add_path(builder: _DocumentBuilder, mount: Mount, path: Path, *, generic: bool) -> None:
    prefix, mount_parameter = mount.path, None
    if generic and mount.path not in {"sys/", "cubbyhole/", "identity/", "auth/token/"}:
        mount_parameter = get_mount_parameter(mount)
        prefix = f"auth/{{{mount_parameter}}}/" if mount.is_auth else f"{{{mount_parameter}}}/"
    url = "/" + prefix + _PLACEHOLDER.sub(r"{\1}", path.pattern)
    url = url.rstrip("/") or "/"
    item: dict[str, Any] = msgspec.json.decode(builder.paths[url]) if url in builder.paths else {}
    fields = path.all_fields
    captures = path.captures
    item["description"] = path.help
    item["parameters"] = [_describe_parameter(name, fields[name], "path") for name in captures]
    if mount_parameter is not None:
        item["parameters"].append(_describe_mount_parameter(mount_parameter, mount))
    flags = {
        "x-vault-sudo": path.sudo,
        "x-vault-unauthenticated": path.unauthenticated,
        "x-vault-createSupported": path.exists is not None,
        "x-strongroom-any-token": path.any_token,
        "x-strongroom-etag": path.locate_version is not None,
        "x-strongroom-setting": path.setting,
        "x-strongroom-side-effects": path.side_effects,
    }
    item |= {name: True for name, is_set in flags.items() if is_set} | hints.describe_path(path)
    for operation, verb in _VERBS.items():
        if path.handler(operation) is None:
            continue
        if verb in item and operation is Operation.LIST:
            _add_list_parameter(item)
        else:
            item[verb] = _describe_operation(builder, mount, path, operation, verb)
    builder.paths[url] = builder.encode(item)


def _add_list_parameter(item: dict[str, Any]) -> None:
    """Add an optional `list` parameter to the GET of a path that supports both read and list."""
    item["get"]["parameters"].append(_describe_list_parameter(required=False))


def _describe_list_parameter(*, required: bool) -> dict[str, Any]:
    schema = {"type": "string", "enum": ["true"]} if required else {"type": "string"}
    return {
        "name": "list",
        "in": "query",
        "description": "Must be `true` to list.",
        "required": required,
        "schema": schema,
    }


def _describe_mount_parameter(mount_parameter: str, mount: Mount) -> dict[str, Any]:
    default = mount.path.removeprefix("auth/").rstrip("/")
    schema = {"type": "string", "default": default}
    return {
        "name": mount_parameter,
        "in": "path",
        "description": "Path of the mount.",
        "required": True,
        "schema": schema,
    }


def _describe_parameter(name: str, field: Field, location: str) -> dict[str, Any]:
    return {
        "name": name,
        "in": location,
        "description": field.description,
        "required": location == "path" or field.required,
        "schema": _build_schema(field, with_description=False),
    }


def _build_schema(field: Field, *, with_description: bool = True) -> dict[str, Any]:
    schema = dict(field.schema)
    if with_description and field.description:
        schema["description"] = field.description
    if field.default is not None:
        schema["default"] = int(field.default) if schema.get("type") == "integer" else field.default
    if isinstance(field, Placeholder):
        schema["x-strongroom-support"] = type(field).__name__.lower()
    if field.choices:
        schema["enum"] = list(field.choices)
    if field.secret and schema.get("type") == "string":
        schema["format"] = "password"
    if field.secret and schema.get("type") != "string":
        schema["x-strongroom-secret"] = True
    if field.deprecated:
        schema["deprecated"] = True
    return schema | hints.describe_field(field)


def _describe_operation(
    builder: _DocumentBuilder, mount: Mount, path: Path, operation: Operation, verb: str
) -> dict[str, Any]:
    fields, captures = path.all_fields, path.captures
    generated_id = _build_operation_id(mount, path, operation)
    name = builder.reserve_operation_id(get_operation_id(mount, path.pattern, verb), generated_id)
    body = {name: field for name, field in fields.items() if name not in captures and not field.query}
    # A read or delete that shares its handler with the update takes the same fields from the query.
    has_fields_in_query = (
        verb in {"get", "delete"} and path.update is not None and path.handler(operation) == path.update
    )
    query = {
        name: field for name, field in fields.items() if name not in captures and (field.query or has_fields_in_query)
    }
    description: dict[str, Any] = {
        "operationId": name,
        "x-strongroom-id": generated_id,
        "summary": path.help,
        "tags": ["auth" if mount.is_auth else "system" if mount.path == "sys/" else "secrets"],
        "parameters": [_describe_parameter(name, field, "query") for name, field in query.items()],
        "responses": {"200": {"description": "OK"}, "204": {"description": "Success, with an empty body."}, **_ERRORS},
    }
    if path.response_fields and operation is (Operation.UPDATE if path.read is None else Operation.READ):
        response_name = builder.add_body_schema(
            name, "Response", {field_name: _build_schema(field) for field_name, field in path.response_fields.items()}
        )
        content = {"application/json": {"schema": {"$ref": f"#/components/schemas/{response_name}"}}}
        description["responses"]["200"] = {"description": "The `data` of the response.", "content": content}
    if path.unauthenticated:
        description["security"] = []
    if operation is Operation.LIST:
        description["parameters"].append(_describe_list_parameter(required=True))
    if operation in {Operation.UPDATE, Operation.PATCH}:
        required = [name for name, field in body.items() if field.required]
        body_name = builder.add_body_schema(
            name, "Request", {field_name: _build_schema(field) for field_name, field in body.items()}, required
        )
        media_type = "application/merge-patch+json" if operation is Operation.PATCH else "application/json"
        content = {media_type: {"schema": {"$ref": f"#/components/schemas/{body_name}"}}}
        content |= {name: {"schema": {"type": "string", "format": "binary"}} for name in sorted(path.raw_content_types)}
        description["requestBody"] = {"content": content}
    return description


def _build_operation_id(mount: Mount, path: Path, operation: Operation) -> str:
    words = re.sub(r"[^0-9A-Za-z]+", "-", f"{mount.path}{path.pattern}").strip("-")
    return f"{words}-{operation.value}"
