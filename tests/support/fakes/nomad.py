"""The token API of a Nomad agent, which ignores filters as versions before 1.3 do.

Source: developer.hashicorp.com/nomad/api-docs/acl/tokens. `suites/nomad_suite.py` compares it with a real agent.
"""

import json
import uuid
from dataclasses import dataclass, field

from support.fakes.vault import Answer, Asked, FakeVault


@dataclass
class FakeNomad(FakeVault):
    tokens: dict[str, dict] = field(default_factory=dict)

    def respond(self, asked: Asked) -> Answer:
        path = asked.path.partition("?")[0]
        if (asked.method, path) in self.answers:
            return super().respond(asked)
        if path == "acl/bootstrap":
            if self.tokens:
                return Answer(400, b"ACL bootstrap already done (reset index: 7)")
            return self._create({"Name": "Bootstrap Token", "Type": "management", "Global": True})
        secret_id = asked.headers.get("X-Nomad-Token")
        caller = next((token for token in self.tokens.values() if token["SecretID"] == secret_id), None)
        if caller is not None and path == "acl/token/self":
            return _build_response(caller)
        if caller is None or caller["Type"] != "management":
            return Answer(403, b"Permission denied")
        if path == "acl/token":
            return self._create(asked.json)
        if path == "acl/tokens":
            return _build_response([{**token, "SecretID": ""} for token in self.tokens.values()])
        accessor_id = path.removeprefix("acl/token/")
        if self.tokens.pop(accessor_id, None) is None:
            return Answer(400, f"Cannot delete nonexistent tokens: {accessor_id}".encode())
        return Answer(200, b"", {"X-Nomad-Index": "1"})

    def _create(self, fields: dict) -> Answer:
        token = {**fields, "AccessorID": str(uuid.uuid4()), "SecretID": str(uuid.uuid4())}
        self.tokens[token["AccessorID"]] = token
        return _build_response(token)


def _build_response(body) -> Answer:
    return Answer(200, json.dumps(body).encode(), {"X-Nomad-Index": "1"})
