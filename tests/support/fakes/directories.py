"""The directories of Entra ID and Google Workspace, as far as logins need them.

Sources: Microsoft Graph's `directoryObject: getMemberObjects`; Google's "Using OAuth 2.0 for Server to Server
Applications", and the Admin SDK's `groups.list` and `users.get`.
"""

import json
import re
from collections.abc import Callable
from functools import cache
from typing import Any
from urllib.parse import parse_qsl

from joserfc import jwt
from joserfc.jwk import RSAKey
from support.fakes.vault import FakeRequest, FakeResponse, FakeVault

ADMIN = "admin@example.org"
_SCOPES = {f"https://www.googleapis.com/auth/admin.directory.{kind}.readonly" for kind in ("group", "user")}


def _respond(status: int, body: Any) -> FakeResponse:
    return FakeResponse(status, json.dumps(body).encode(), {"Content-Type": "application/json"})


class FakeGraph(FakeVault):
    """Microsoft Graph for tokens with the permission `User.Read`, which covers only their own user."""

    def __init__(self, find_owner: Callable[[str], str | None], groups: dict[str, list[str]]) -> None:
        super().__init__()
        self.find_owner, self.groups = find_owner, groups

    def respond(self, request: FakeRequest) -> FakeResponse:
        owner = self.find_owner(request.headers.get("Authorization", "").removeprefix("Bearer "))
        route = re.fullmatch(r"/v1\.0/(?:me|(?:[\w-]+/)?users/([\w-]+))/getMemberObjects", request.path)
        if owner is None:
            return _respond(401, {"error": {"code": "InvalidAuthenticationToken", "message": "Invalid token."}})
        if request.method != "POST" or route is None or "securityEnabledOnly" not in request.json:
            return _respond(400, {"error": {"code": "BadRequest", "message": "Invalid request."}})
        if route[1] not in {None, owner}:
            return _respond(403, {"error": {"code": "Authorization_RequestDenied", "message": "No privileges."}})
        return _respond(200, {"value": self.groups[owner]})


@cache
def _service_account_key() -> RSAKey:
    return RSAKey.generate_key(2048)


class FakeGoogle(FakeVault):
    """Google's token endpoint and Directory API. `parents` has the direct groups of each user and group."""

    def __init__(self, parents: dict[str, list[str]], schemas: dict[str, Any]) -> None:
        super().__init__()
        self.parents, self.schemas = parents, schemas

    @property
    def key_file(self) -> str:
        return json.dumps(
            {
                "type": "service_account",
                "client_email": "vault@project.iam.gserviceaccount.com",
                "private_key_id": "k1",
                "private_key": _service_account_key().as_pem(private=True).decode(),
                "token_uri": f"{self.address}/token",
            }
        )

    def respond(self, request: FakeRequest) -> FakeResponse:
        path, _, query = request.path.partition("?")
        if (request.method, path) == ("POST", "/token"):
            return self._issue_token(dict(parse_qsl(request.body.decode())))
        if request.headers.get("Authorization") != "Bearer ya29.admin":
            return _respond(403, {"error": {"code": 403, "status": "PERMISSION_DENIED"}})
        parameters = dict(parse_qsl(query))
        member = parameters.get("userKey") or path.removeprefix("/users/")
        if member not in self.parents:
            return _respond(404, {"error": {"code": 404, "status": "NOT_FOUND"}})
        if path == "/groups":
            groups = [group for group in self.parents[member] if group.endswith(parameters.get("domain", ""))]
            start = int(parameters.get("pageToken", 0))
            page = {"groups": [{"email": group} for group in groups[start : start + 1]]} if groups else {}
            return _respond(200, page | ({"nextPageToken": str(start + 1)} if start + 1 < len(groups) else {}))
        mask = parameters["customFieldMask"].split(",") if parameters.get("projection") == "custom" else []
        return _respond(200, {"customSchemas": {name: self.schemas[name] for name in mask}})

    def _issue_token(self, form: dict[str, str]) -> FakeResponse:
        claims = jwt.decode(form["assertion"], _service_account_key(), ["RS256"]).claims
        is_valid = (
            form["grant_type"] == "urn:ietf:params:oauth:grant-type:jwt-bearer"
            and claims["aud"] == f"{self.address}/token"
            and claims["exp"] - claims["iat"] <= 3600
            and set(claims["scope"].split()) == _SCOPES
        )
        if not is_valid:
            return _respond(400, {"error": "invalid_grant"})
        name = "admin" if claims.get("sub") == ADMIN else "unprivileged"
        return _respond(200, {"access_token": f"ya29.{name}", "expires_in": 3599, "token_type": "Bearer"})
