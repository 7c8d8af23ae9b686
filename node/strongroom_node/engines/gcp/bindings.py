"""Parse and combine bindings: `resource "NAME" { roles = [...] }` in HCL or JSON, optionally in base64. No I/O."""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from strongroom_node import hcl
from strongroom_node.engines.gcp.records import Bindings
from strongroom_node.engines.gcp.resources import parse_resource
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import decode_base64

BINDINGS_CHARACTERS_MAX: Final = 128 << 10
RESOURCES_MAX: Final = 100
"""Maximum number of resources in `bindings`. Each takes two GCP calls, all within one client request."""

_ROLE: Final = re.compile(r"(?:(?:projects|organizations)/[\w.:-]{1,100}/)?roles/[\w.-]{1,200}", re.ASCII)


def parse_bindings(text: str) -> Bindings:
    """Parse and validate bindings. Blocks for up to 50 ms. Raises BadRequest."""
    with suppress(ValueError):
        text = decode_base64(text.strip()).decode()
    try:
        blocks = _read_blocks(hcl.parse(text))
    except hcl.HCLError as error:
        raise BadRequest(f"unable to parse bindings: {error}") from None
    bindings = merge_bindings(blocks)
    if len(bindings) > RESOURCES_MAX:
        raise BadRequest(f"bindings may name at most {RESOURCES_MAX} resources: bind a project or folder instead")
    canonicalize_bindings(bindings)
    return bindings


def _read_blocks(tree: hcl.ObjectValue) -> list[tuple[str, list[str]]]:
    for item in tree.items:
        if item.name != "resource" or isinstance(item.value, hcl.Literal):
            raise hcl.HCLError(item.position, 'top-level items must have the form resource "NAME" { roles = [...] }')
    blocks = []
    for block in hcl.blocks(tree, "resource"):
        if len(block.labels) != 1:
            raise hcl.HCLError(block.position, "a resource block must have exactly one name")
        blocks.append((block.labels[0], [role for item in block.body.items for role in _read_roles(item)]))
    return blocks


def _read_roles(item: hcl.Item) -> list[str]:
    if item.name != "roles" or not isinstance(item.value, hcl.ListValue):
        raise hcl.HCLError(item.position, 'a resource block may contain only "roles", which must be a list')
    roles = []
    for value in item.value.items:
        if not isinstance(value, hcl.Literal) or not _ROLE.fullmatch(value.text):
            valid_formats = '"roles/X", "projects/X/roles/Y" or "organizations/X/roles/Y"'
            raise hcl.HCLError(value.position, f"invalid role: it must have the form {valid_formats}")
        roles.append(value.text)
    return roles


def merge_bindings(pairs: Iterable[tuple[str, Iterable[str]]]) -> Bindings:
    """Return the union of the roles of each resource."""
    merged: dict[str, set[str]] = {}
    for resource, roles in pairs:
        merged.setdefault(resource, set()).update(roles)
    return {resource: tuple(sorted(roles)) for resource, roles in merged.items()}


def subtract_bindings(bindings: Bindings, removed: Mapping[str, Iterable[str]]) -> Bindings:
    """Return the bindings without the roles in `removed`, omitting resources that have no roles left."""
    remaining = {name: sorted(set(roles).difference(removed.get(name, ()))) for name, roles in bindings.items()}
    return {name: tuple(roles) for name, roles in remaining.items() if roles}


def canonicalize_bindings(bindings: Bindings) -> Bindings:
    """Return the bindings under canonical resource names. Raises BadRequest for an invalid name."""
    return merge_bindings((parse_resource(name).canonical_name, roles) for name, roles in bindings.items())
