"""One of the two servers, as the comparison addresses it."""

import http.client
import json
import re
from dataclasses import dataclass
from string import Template
from typing import Any

from support.suites.declarations.reference_api import ENTERPRISE_ENGINES

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry

TIMEOUT_SECONDS = 120
_GENERATED = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|20\d\d-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)")


@dataclass(frozen=True)
class Reply:
    status: int
    data: dict[str, Any]
    error: str = ""


class Peer:
    """A connection with the root token. It expands `variables` in requests, and restores them in responses."""

    def __init__(self, server):
        self._connection = http.client.HTTPConnection(server.address.removeprefix("http://"), timeout=TIMEOUT_SECONDS)
        self._address = server.address
        self._token = server.token
        self.variables = {}

    def close(self):
        self._connection.close()

    def fetch(self, method, path, body=None):
        """Return the status and the decoded body. The status is 0 if the server hangs up, as Vault does in a panic."""
        headers = {"X-Vault-Token": self._token}
        if method == "PATCH":
            headers["Content-Type"] = "application/merge-patch+json"
        text = None if body is None else self._expand(json.dumps(body))
        try:
            self._connection.request(method, f"/v1/{self._expand(path)}", text, headers)
            response = self._connection.getresponse()
        except http.client.RemoteDisconnected:
            self._connection.close()
            return 0, {}
        content = response.read()
        return response.status, json.loads(content) if content.startswith(b"{") else {}

    def send(self, method, path, body=None, keep=None):
        """Return the reply without generated IDs and times. A response that has only warnings counts as 204."""
        status, document = self.fetch(method, path, body)
        data = document.get("data") or {}
        self.variables |= {variable: data[key] for variable, key in (keep or {}).items() if key in data}
        text = json.dumps(data).replace(self._address, "$address")
        for variable, value in self.variables.items():
            text = text.replace(value, f"${variable}")
        status = 204 if status == 200 and not data else status
        return Reply(status, json.loads(_GENERATED.sub("generated", text)), " ".join(document.get("errors") or ()))

    def _expand(self, text):
        return Template(text).safe_substitute(self.variables)

    def read_operations(self):
        """Mount every type that both servers have under its own name, and return the body's schemas by path, verb and field."""
        mounts = [f"sys/mounts/{name}" for name in engine_registry.BUILTIN.keys() - {"cubbyhole", *ENTERPRISE_ENGINES}]
        mounts += [f"sys/auth/{name}" for name in auth_registry.BUILTIN.keys() - {"token"}]
        for path in mounts:
            assert self.fetch("POST", path, {"type": path.rpartition("/")[2]})[0] == 204, path
        document, operations = self.fetch("GET", "sys/internal/specs/openapi")[1], {}
        for path, item in document["paths"].items():
            verbs = operations.setdefault(re.sub(r"\{\w+\}", "{}", path), {})
            for verb in item.keys() & {"get", "post", "patch", "delete"}:
                verbs[verb] = {}
                for content in item[verb].get("requestBody", {}).get("content", {}).values():
                    schema = document["components"]["schemas"].get(content["schema"].get("$ref", "").split("/")[-1], {})
                    verbs[verb] |= schema.get("properties", {})
        return operations
