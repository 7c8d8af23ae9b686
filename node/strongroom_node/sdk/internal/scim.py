"""What the HTTP layer and the identity engine share of SCIM: its paths, its media type and its error (RFC 7644)."""

from typing import Final

import msgspec

from strongroom_node.sdk.errors import BadRequest, CodedError
from strongroom_node.sdk.request import Request

MEDIA_TYPE: Final = "application/scim+json"
BASE_PATH: Final = "identity/scim/v2/"


class SCIMInvalid(BadRequest):
    """A SCIM request is invalid. `scim_type` is a keyword of RFC 7644, section 3.12.

    Audit records show `message` in plaintext. Text that may quote the request belongs in `detail`, which only the
    caller receives.
    """

    def __init__(self, scim_type: str, message: str, detail: str = "") -> None:
        super().__init__(message)
        self.scim_type = scim_type
        self.detail = detail


class SCIMConflict(CodedError):
    """A name that must be unique is in use."""

    def __init__(self, message: str) -> None:
        super().__init__(409, message)


class SCIMWrite(msgspec.Struct, frozen=True, omit_defaults=True):
    """What an auditor needs of a write whose body is hashed or omitted.

    As the `source` of a raw response, it becomes the audit entry's `response.scim`, in plaintext.
    """

    id: str
    active: bool | None = None
    """The value that the request assigned to a user's `active`, or None."""
    unmatched: bool = False
    """Whether the request deactivated a user whose logins, if there are any, belong to another entity."""


def is_scim_request(request: Request) -> bool:
    """Return whether the pipeline has routed a request to the SCIM protocol's paths."""
    return request.mount is not None and (request.mount.path + request.relative).startswith(BASE_PATH)


def describe_error(error: Exception, status: int, messages: tuple[str, ...]) -> dict[str, object]:
    """Return the body of a SCIM error response."""
    details = [" ".join(message.split()) for message in messages]
    body: dict[str, object] = {"schemas": ["urn:ietf:params:scim:api:messages:2.0:Error"], "status": str(status)}
    if isinstance(error, SCIMInvalid):
        body["scimType"] = error.scim_type
        details.append(error.detail)
    elif isinstance(error, SCIMConflict):
        body["scimType"] = "uniqueness"
    elif status == 400:
        body["scimType"] = "invalidSyntax"
    return {**body, "detail": ": ".join(filter(None, details))}
