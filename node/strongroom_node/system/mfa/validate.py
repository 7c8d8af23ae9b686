"""`sys/mfa/validate`: the second request of a login that needs a second factor."""

from typing import TYPE_CHECKING, Any, Final

from strongroom_node.identity.mfa.factors import parse_payload
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import FieldInvalid, Map, Text
from strongroom_node.sdk.path import Path, allow_in_namespaces
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


_PAYLOAD_CHARACTERS_MAX: Final = 8192


class MFAPayload(Map):
    """A map field for unauthenticated input. If it is sent as a string, its length is checked before decoding."""

    __slots__ = ()

    def coerce(self, value: Any) -> Any:
        """Convert the value to a dict. Raises FieldInvalid if it is a string over the limit."""
        if isinstance(value, str) and len(value) > _PAYLOAD_CHARACTERS_MAX:
            raise FieldInvalid(f"the text is longer than {_PAYLOAD_CHARACTERS_MAX} characters")
        return Map.coerce(self, value)


async def validate_mfa(engine: SystemEngine, request: Request) -> Response:
    """Validate the second factor and return the token for the pending login."""
    login_id = request.get("mfa_request_id", "")
    if not login_id:
        raise BadRequest("missing request ID")
    return await engine.logins.resume_after_mfa(login_id, parse_payload(request.get("mfa_payload", {})))


PATHS = allow_in_namespaces(
    Path(
        "mfa/validate",
        fields={
            "mfa_request_id": Text("MFA request ID from the login response.", required=True),
            "mfa_payload": MFAPayload(
                "Maps an MFA method's ID or name to a list with its passcode or passkey assertion; empty for a push.",
                required=True,
            ),
        },
        update=validate_mfa,
        unauthenticated=True,
        help="Finish a login that needs a second factor.",
    ),
)
