"""The API reference: one page for `sys/` and for each engine and auth method, from their path declarations.

These pages exist only in the site, because they are large and change with every field.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from strongroom_node.auth import registry as auth_methods
from strongroom_node.engines import registry as engines
from strongroom_node.manual.markdown import ManualInvalid, escape_text, format_names, format_table, join_paragraphs
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.fields import Field, Placeholder, Unsupported
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation
lazy from strongroom_node.engines import identity, kv
lazy from strongroom_node.engines.kv import v1
lazy from strongroom_node.system import paths as system_paths
lazy from strongroom_node.system.openapi import direct
lazy from strongroom_node.tokens import engine as token_engine

METHODS = {
    Operation.READ: "GET",
    Operation.HEAD: "HEAD",
    Operation.LIST: "LIST",
    Operation.SCAN: "SCAN",
    Operation.UPDATE: "POST",
    Operation.PATCH: "PATCH",
    Operation.DELETE: "DELETE",
}
TYPES = {"seconds": "duration", "unix-time": "Unix time", "array": "list", "boolean": "bool", "object": "map"}


class API(NamedTuple):
    """The paths of one type of mount. `name` is its page, and `guide` the handwritten page below `reference/`."""

    name: str
    title: str
    mount: str
    load_paths: Callable[[], Sequence[Path]]
    """Imports the engine. All engines take seconds of CPU time, which only the API pages should wait for."""
    guide: str = ""


def _load_paths(load_type: Callable[[str], EngineType], name: str) -> Sequence[Path]:
    return load_type(name).paths


def list_apis() -> list[API]:
    """List the APIs of all built-in mount types."""
    secrets = [
        API(f"secrets-{name}", f"{title} secrets engine", mount, load_paths, f"engines/{guide}.md")
        for name, title, mount, load_paths, guide in (
            ("identity", "identity", "identity/", lambda: identity.PATHS, "identity"),
            ("kv-v1", "kv version 1", "kv/", lambda: v1.PATHS, "kv"),
            ("kv-v2", "kv version 2", "secret/", lambda: kv.VERSIONED_PATHS, "kv"),
        )
    ]
    for name in engines.BUILTIN.keys() - {"kv"}:
        load = partial(_load_paths, engines.load_engine_type, name)
        secrets.append(API(f"secrets-{name}", f"{name} secrets engine", f"{name}/", load, f"engines/{name}.md"))
    auth = [API("auth-token", "token auth method", "auth/token/", lambda: token_engine.PATHS)]
    for name in auth_methods.BUILTIN.keys() - {"oidc"}:  # another name of jwt
        load = partial(_load_paths, auth_methods.load_auth_method, name)
        auth.append(API(f"auth-{name}", f"{name} auth method", f"auth/{name}/", load, f"auth/{name}.md"))
    system = API("sys", "sys", "sys/", lambda: [*direct.PATHS, *system_paths.PATHS])
    return [system, *sorted(secrets), *sorted(auth)]


def check_descriptions(api: API) -> None:
    """Raise ManualInvalid if a path, or a field of its request or response, has no description."""
    undescribed = []
    for path in api.load_paths():
        # A catch-all path cannot declare its placeholder, because a secret may have a key of that name.
        fields = path.fields if path.pattern == "{path*}" else path.all_fields
        names = [name for name, field in (*fields.items(), *path.response_fields.items()) if not field.description]
        if names or not path.help:
            undescribed.append(f"{api.mount}{path.pattern}: {', '.join(names) or 'help'}")
    if undescribed:
        raise ManualInvalid("\n  ".join(("these paths or fields have no description:", *undescribed)))


def format_field(name: str, field: Field, location: str = "") -> tuple[str, str, str]:
    """Return the cells of a field. `location` is a sentence that says where a request carries it."""
    kind = field.schema.get("format") or field.schema.get("type", "any")
    description = escape_text(field.description).removesuffix(".") + "."
    if isinstance(field, Placeholder):
        return f"`{name}`", "", f"{'Not supported' if isinstance(field, Unsupported) else 'Ignored'}: {description}"
    choices = [choice for choice in field.choices or field.options if choice != ""]
    default = field.default
    if kind == "seconds" and isinstance(default, (int, float)):
        default = f"{default:.0f}s"
    sentences = (
        description,
        location,
        field.deprecated and "Deprecated.",
        any(f"`{choice}`" not in description for choice in choices) and f"Values: {format_names(choices)}.",
        default not in (None, "", [], (), {})
        and f"Default: `{default if isinstance(default, str) else json.dumps(default)}`.",
    )
    return f"`{name}`", TYPES.get(kind, kind), " ".join(sentence for sentence in sentences if sentence)


def format_request(path: Path) -> str:
    """Format the fields of a request: those in the URL, then the required ones, then the rest by name."""
    rows = []
    for name, field in path.fields.items():
        is_capture = name in path.captures
        location = "In the URL." if is_capture else ("**Required.** " * field.required + "In the query." * field.query)
        rank = (not is_capture, not field.required, isinstance(field, Placeholder))
        rows.append((rank, format_field(name, field, location.strip())))
    return format_table(("Field", "Type", "Meaning"), (row for _, row in sorted(rows))) if rows else ""


def format_response(fields: Mapping[str, Field]) -> str:
    """Format the fields of a response."""
    rows = [(*format_field(name, field)[:2], escape_text(field.description)) for name, field in sorted(fields.items())]
    return format_table(("Response field", "Type", "Meaning"), rows) if rows else ""


def describe_path(api: API, path: Path) -> Iterator[str]:
    """Yield the paragraphs about one declaration."""
    methods = format_names(method for operation, method in METHODS.items() if path.handler(operation))
    notes = (
        path.unauthenticated and "Needs no token.",
        path.any_token and "Needs a token, but no policy.",
        path.sudo and "Needs `sudo`.",
        path.exists and "A write needs `create` if the item is new, and otherwise `update`.",
        path.accepts_any_fields and "Accepts any fields.",
        api.name == "sys" and not path.in_namespaces and path not in direct.PATHS and "Only in the root namespace.",
    )
    yield f"{methods}: {escape_text(path.help)} {' '.join(note for note in notes if note)}".strip()
    yield escape_text(path.description)
    yield format_request(path)
    if path.setting:
        yield "A read returns these fields, except secrets."
    yield format_response(
        {name: field for name, field in path.response_fields.items() if not (path.setting and name in path.fields)}
    )


def group_by_url(api: API) -> Iterable[tuple[str, list[Path]]]:
    """Return the declarations of each URL, in alphabetical order."""
    paths_by_url: dict[str, list[Path]] = {}
    for path in api.load_paths():
        paths_by_url.setdefault(api.mount + re.sub(r"[+*]\}", "}", path.pattern), []).append(path)
    return sorted(paths_by_url.items())


def build_api_page(api: API) -> str:
    """Return the page of one API. Raises ManualInvalid."""
    check_descriptions(api)
    guide = f" The [guide](../{api.guide}) has examples and the differences from Vault." if api.guide else ""
    paragraphs = [f"# API: {api.title}", f"These paths are below `/v1/`; see [how to call them](README.md).{guide}"]
    for url, paths in group_by_url(api):
        paragraphs.append(f"## `{url}`")
        for path in paths:
            paragraphs += describe_path(api, path)
    return join_paragraphs(paragraphs)
