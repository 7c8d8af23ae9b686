"""A fake of RabbitMQ's user management API, following https://www.rabbitmq.com/docs/management#http-api.

As in RabbitMQ 3.10.8, creating a user returns 201, updating it 204, and deleting it 204 and then 404. A user needs
`tags`. Permissions need an existing virtual host and valid regular expressions.
"""

import base64
import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from support.fakes.vault import FakeRequest, FakeResponse, FakeVault, running_fake

ADMIN, PASSWORD = "vault", "s3cret"


@dataclass(slots=True)
class FakeRabbitMQ(FakeVault):
    """Users with tags and permissions. `fail_at` makes the nth next change fail "before" or "after" it is applied."""

    users: dict[str, dict[str, Any]] = field(default_factory=dict)
    tags: list[str] = field(default_factory=lambda: ["administrator"])
    changes: list[str] = field(default_factory=list)
    fail_at: dict[int, str] = field(default_factory=dict)

    @property
    def connection(self) -> dict[str, str]:
        """The connection settings for an engine."""
        return {"connection_uri": self.address, "username": ADMIN, "password": PASSWORD}

    def respond(self, request: FakeRequest) -> FakeResponse:
        login = base64.b64decode(request.headers.get("Authorization", "").removeprefix("Basic ")).decode()
        if login != f"{ADMIN}:{PASSWORD}":
            return _build_error(401, "Login failed")
        if not request.path.startswith("/api/"):
            return FakeResponse(404, b"<html>Not Found</html>")  # from a reverse proxy
        if request.path == "/api/whoami":
            return FakeResponse(200, json.dumps({"name": ADMIN, "tags": self.tags}).encode())
        if request.method == "GET":
            name = request.path.removeprefix("/api/users").removeprefix("/")
            return FakeResponse(200, b"[]") if not name or name in self.users else _build_error(404, "Not Found")
        self.changes.append(f"{request.method} {request.path}")
        how = self.fail_at.pop(len(self.changes), "")
        if how == "before":
            return FakeResponse(500)
        response = self._change(request)
        return FakeResponse(500) if how == "after" else response

    def _change(self, request: FakeRequest) -> FakeResponse:
        kind, vhost, name = re.fullmatch(r"/api/([a-z-]+)/(?:(.+)/)?([^/]+)", request.path).groups()
        if kind == "users" and request.method == "DELETE":
            return FakeResponse(204) if self.users.pop(name, None) is not None else _build_error(404, "Not Found")
        if kind == "users":
            if "tags" not in request.json:
                return _build_error(400, "tags_not_present")
            is_new = name not in self.users
            self.users[name] = {**request.json, "permissions": {}, "topic-permissions": {}}
            return FakeResponse(201 if is_new else 204)
        if vhost != "/" or name not in self.users:
            return _build_error(400, "vhost_or_user_not_found")
        rights = request.json
        if "(" in rights.values():
            return _build_error(400, ["invalid_regexp", [40]])
        self.users[name][kind][rights.pop("exchange", vhost)] = rights
        return FakeResponse(201)


def _build_error(status: int, reason: str | list[Any]) -> FakeResponse:
    return FakeResponse(status, json.dumps({"error": "refused", "reason": reason}).encode())


@contextmanager
def running_rabbitmq() -> Iterator[FakeRabbitMQ]:
    with running_fake(vault=FakeRabbitMQ()) as fake:
        assert isinstance(fake, FakeRabbitMQ)
        yield fake
