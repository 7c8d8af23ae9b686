"""A fake of the GitHub API calls that logins need, following https://docs.github.com/en/rest."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from urllib.parse import parse_qs

from support.fakes.vault import FakeRequest, FakeResponse, FakeVault, running_fake

SCOPES = "read:org"


class FakeGitHub(FakeVault):
    """Users by token. `lead_away` is the target of pagination links, which a client must not follow unchecked."""

    def __init__(self) -> None:
        super().__init__()
        self.organizations = {"acme": 7, "other": 8}
        self.users: dict[str, dict[str, Any]] = {}
        self.lead_away = ""
        self.refusal: FakeResponse | None = None

    def token(self, login: str, organizations: list[str], teams: dict[str, list[str]] | None = None) -> str:
        """Create a user's token. `teams` holds team names by organization."""
        token = f"ghp_{len(self.users)}"
        self.users[token] = {
            "login": login,
            "orgs": [self._organization(name) for name in organizations],
            "teams": [
                {
                    "id": number,
                    "name": name,
                    "slug": name.lower().replace(" ", "-"),
                    "organization": self._organization(of),
                }
                for of, names in (teams or {}).items()
                for number, name in enumerate(names)
            ],
        }
        return token

    def _organization(self, name: str) -> dict[str, Any]:
        return {"login": name, "id": self.organizations[name], "url": f"https://api.github.com/orgs/{name}"}

    def respond(self, request: FakeRequest) -> FakeResponse:
        if self.refusal is not None:
            return self.refusal
        path, _, query = request.path.partition("?")
        assert request.headers["User-Agent"]
        if path.startswith("/orgs/"):
            known = path.removeprefix("/orgs/") in self.organizations
            return _json(self._organization(path[6:])) if known else _json({"message": "Not Found"}, 404)
        user = self.users.get(request.headers.get("Authorization", "").removeprefix("Bearer "))
        if user is None:
            return _json({"message": "Bad credentials", "documentation_url": "https://docs.github.com/rest"}, 401)
        if path == "/user":
            return _json({"login": user["login"], "id": 1, "type": "User"}, **{"X-OAuth-Scopes": SCOPES})
        return self._page(
            path, user[path.removeprefix("/user/")], {name: int(values[0]) for name, values in parse_qs(query).items()}
        )

    def _page(self, path: str, items: list[Any], query: dict[str, int]) -> FakeResponse:
        size, page = min(query.get("per_page", 30), 100), query.get("page", 1)
        links = {}
        if page * size < len(items):
            to = f"{self.lead_away or self.address}{path}?per_page={size}&page="
            links["Link"] = f'<{to}{page + 1}>; rel="next", <{to}{-(-len(items) // size)}>; rel="last"'
        return _json(items[(page - 1) * size : page * size], **links)


def _json(body: Any, status: int = 200, **headers: str) -> FakeResponse:
    return FakeResponse(
        status, json.dumps(body).encode(), {"Content-Type": "application/json; charset=utf-8", **headers}
    )


@contextmanager
def running_github() -> Iterator[FakeGitHub]:
    with running_fake(vault=FakeGitHub()) as fake:
        assert isinstance(fake, FakeGitHub)
        yield fake
