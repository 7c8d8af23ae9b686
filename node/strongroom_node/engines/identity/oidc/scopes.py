"""`oidc/scope`: sets of claims that clients may request."""

import re
from typing import Final

import msgspec

from strongroom_node.engines.identity.oidc import template
from strongroom_node.engines.identity.oidc.records import Scope
from strongroom_node.engines.identity.oidc.store import OPENID, SCOPES
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request

_SCOPE_NAME: Final = re.compile(r"[\x21\x23-\x5b\x5d-\x7e]+")
"""The syntax of a scope name (RFC 6749, section 3.3). It has no spaces, because they separate scopes in a request."""


def _update_scope(before: Scope | None, request: Request) -> Scope:
    """Return the scope updated with the request's fields. Raise BadRequest for an invalid name or template."""
    name, before = request.fields["name"], before or Scope()
    if name == OPENID:
        raise BadRequest('the "openid" scope name is reserved')
    if _SCOPE_NAME.fullmatch(name) is None:
        raise BadRequest("a scope name must be printable ASCII without spaces, quotes or backslashes")
    text = template.decode_template(request.get("template", before.template))
    template.validate_template(text)
    return apply_request_fields(before, request, template=text)


PATHS = SCOPES.paths(
    "oidc/scope/{name}",
    fields={
        "name": Text("Name of the scope."),
        "template": Text("Claims template: JSON with {{identity.entity.…}}, optionally base64-encoded.", syntax="json"),
        "description": Text("Description of the scope."),
    },
    describe=msgspec.structs.asdict,
    build_record=_update_scope,
    help="Create, read and delete scopes.",
    list_help="List the names of scopes.",
    title="OIDC scope",
    columns=("description",),
)
