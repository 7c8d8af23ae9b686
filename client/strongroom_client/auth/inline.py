"""Inline authentication: each request carries a login in its headers, and the server stores no token."""

import base64

from strongroom_client.auth.method import LoginMethod, RequestLogin
from strongroom_client.common import inline_auth
from strongroom_client.errors import SettingsInvalid
from strongroom_client.request import encode_json


class InlineLogin:
    """Builds the headers for a login in `namespace`, with the credentials that are current for each request."""

    def __init__(self, login: LoginMethod | None, namespace: str) -> None:
        if not isinstance(login, RequestLogin):
            raise SettingsInvalid("inline authentication requires a single-request login method, such as jwt or cert")
        self._login = login
        self._namespace = namespace

    def build_headers(self, request_namespace: str) -> dict[str, str]:
        """Build the headers for a request to a namespace. Raises CredentialsUnavailable or SettingsInvalid."""
        request = self._login.build_request()
        if not (request.path.isascii() and request.path.isprintable()):
            raise SettingsInvalid("the path of an inline login must be printable ASCII, because it is sent in a header")
        headers = {inline_auth.PATH_HEADER: request.path}
        if request_namespace != self._namespace:
            headers[inline_auth.NAMESPACE_HEADER] = self._namespace
        for key, value in request.body.items():
            encoded = base64.urlsafe_b64encode(encode_json({"key": key, "value": value}))
            headers[inline_auth.PARAMETER_PREFIX + key] = encoded.rstrip(b"=").decode()
        return headers
