"""The token API of a Nomad agent, which ignores filters as versions before 1.3 do.

Source: developer.hashicorp.com/nomad/api-docs/acl/tokens. `suites/nomad_suite.py` compares it with a real agent.
"""

import json
import uuid
from dataclasses import dataclass, field

from support.fakes.vault import FakeRequest, FakeResponse, FakeVault


@dataclass
class FakeNomad(FakeVault):
    tokens: dict[str, dict] = field(default_factory=dict)
    is_replication_paused: bool = False
    """Whether this agent is outside the authoritative region, and does not see global tokens that are new."""
    _unreplicated: set[str] = field(default_factory=set)

    def respond(self, request: FakeRequest) -> FakeResponse:
        path = request.path.partition("?")[0]
        if (request.method, path) in self.responses:
            return super().respond(request)
        if path == "acl/bootstrap":
            if self.tokens:
                return FakeResponse(400, b"ACL bootstrap already done (reset index: 7)")
            return self._create({"Name": "Bootstrap Token", "Type": "management", "Global": True})
        secret_id = request.headers.get("X-Nomad-Token")
        caller = next((token for token in self.tokens.values() if token["SecretID"] == secret_id), None)
        if caller is not None and path == "acl/token/self":
            return _build_response(caller)
        if caller is None or caller["Type"] != "management":
            return FakeResponse(403, b"Permission denied")
        if path == "acl/token":
            return self._create(request.json)
        if path == "acl/tokens":
            return _build_response([{**token, "SecretID": ""} for token in self.tokens.values()])
        accessor_id = path.removeprefix("acl/token/")
        is_invisible = self.is_replication_paused and accessor_id in self._unreplicated
        if is_invisible or self.tokens.pop(accessor_id, None) is None:
            return FakeResponse(400, f"Cannot delete nonexistent tokens: {accessor_id}".encode())
        return FakeResponse(200, b"", {"X-Nomad-Index": "1"})

    def _create(self, fields: dict) -> FakeResponse:
        if len(fields.get("Name", "").encode()) > 256:
            return FakeResponse(400, b"token 0 invalid: token name too long")
        token = {**fields, "AccessorID": str(uuid.uuid4()), "SecretID": str(uuid.uuid4())}
        self.tokens[token["AccessorID"]] = token
        if self.is_replication_paused and token.get("Global"):
            self._unreplicated.add(token["AccessorID"])
        return _build_response(token)


def _build_response(body) -> FakeResponse:
    return FakeResponse(200, json.dumps(body).encode(), {"X-Nomad-Index": "1"})
