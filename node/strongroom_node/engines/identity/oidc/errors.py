"""OAuth 2.0 error responses (RFC 6749), which do not use Vault's response envelope."""

from strongroom_node.sdk.response import Response, build_plain_response


class OAuthError(Exception):
    """A rejected request, with an OAuth error code for clients and a human-readable description."""

    def __init__(self, error: str, description: str, status: int = 400) -> None:
        super().__init__(error, description)
        self.error, self.description, self.status = error, description, status

    def to_response(self, state: str | None = None, authenticate: str = "") -> Response:
        """Build the error response. For a 401, `authenticate` is the value of the WWW-Authenticate header."""
        body = {"error": self.error, "error_description": self.description}
        if state is not None:
            body["state"] = state
        return build_plain_response(
            body, self.status, {"WWW-Authenticate": authenticate} if self.status == 401 else None
        )


def build_invalid_request_error(description: str) -> OAuthError:
    """Return an `invalid_request` error."""
    return OAuthError("invalid_request", description)
