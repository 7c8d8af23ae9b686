"""Send the steps of a scenario to a server."""

import json
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from email.message import Message
from typing import Any

from msgspec.structs import replace
from support.conformance.json_paths import get_value
from support.conformance.scenario import Response, Scenario, Step
from support.conformance.ssh_certificate import describe_ssh_certificate
from support.conformance.x509_objects import describe_x509
from support.servers.server import ROOT_TOKEN

REQUEST_TIMEOUT_SECONDS = 120  # allows for generating an RSA key on a busy machine


class ScenarioClient:
    """A client of a server that is set up like a dev server."""

    def __init__(self, address: str) -> None:
        self._address = address

    def play(self, scenario: Scenario, services: Mapping[str, str]) -> Iterator[tuple[Step, Response]]:
        """Send each step, and yield it with its variables replaced, and its response."""
        variables: dict[str, Any] = {"root": ROOT_TOKEN, "addr": self._address, **services}
        for step in scenario.steps:
            time.sleep(step.wait)  # a real server's TTLs expire in real time
            token = None if step.caller == "none" else str(variables.get(step.caller, step.caller))
            response = self.send(step.bind(variables), token)
            for name, path in step.save.items():
                variables[name] = get_value(response.get("body"), path, f"<unsaved:{name}>")
            yield step.bind(variables), response

    def send(self, step: Step, token: str | None) -> Response:
        """Send one request, and decode the response of any status."""
        try:
            response = urllib.request.urlopen(self._build_request(step, token), timeout=REQUEST_TIMEOUT_SECONDS)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return _decode_response(step, response.status, response.headers, response.read())

    def _build_request(self, step: Step, token: str | None) -> urllib.request.Request:
        method, _, path = step.do.partition(" ")
        headers = {"X-Vault-Request": "true"}
        if token is not None:
            headers["X-Vault-Token"] = token
        if step.wrap is not None:
            headers["X-Vault-Wrap-TTL"] = str(step.wrap)
        content = None
        if step.raw is not None:
            content = step.raw.encode()
        elif step.body is not None:
            content = json.dumps(step.body).encode()
            headers["Content-Type"] = "application/json"
        url = self._address + (path if path.startswith("/") else f"/v1/{path}")
        return urllib.request.Request(url, content, headers | step.headers, method=method)


class NamespaceClient(ScenarioClient):
    """Sends each step to the namespace `a/b`, after requests to two others that evict it from a small cache."""

    NODE_PATHS = ("sys/health", "sys/init", "sys/leader", "sys/seal-status")
    """These describe the node. They ignore the header, and do not exist below a namespace's path."""

    def __init__(self, address: str, *, uses_header: bool) -> None:
        super().__init__(address)
        self._uses_header = uses_header

    def create_namespaces(self) -> None:
        for path in ("sys/namespaces/a", "a/sys/namespaces/b", "sys/namespaces/x", "sys/namespaces/y"):
            self._send_as_root(f"POST {path}")
        self._send_as_root("POST a/b/sys/mounts/secret", {"type": "kv-v2", "description": "key/value secret storage"})

    def send(self, step: Step, token: str | None) -> Response:
        for name in ("x", "y"):
            self._send_as_root(f"GET {name}/sys/policies/acl/default")
        method, _, path = step.do.partition(" ")
        is_outside_api = path.startswith("/") and not path.startswith("/v1/")
        if self._uses_header or is_outside_api or path.startswith(self.NODE_PATHS):
            return super().send(replace(step, headers=step.headers | {"X-Vault-Namespace": "a/b"}), token)
        return super().send(replace(step, do=f"{method} a/b/{path.removeprefix('/v1/')}"), token)

    def _send_as_root(self, request: str, body: Any = None) -> None:
        response = super().send(Step(request, body), ROOT_TOKEN)
        assert response["status"] < 300, response


def _decode_response(step: Step, status: int, headers: Message, content: bytes) -> Response:
    response: Response = {"status": status, "type": headers.get("Content-Type", "").partition(";")[0]}
    if step.show:
        response["headers"] = {name: headers.get(name) for name in step.show}
    if content:
        try:
            response["body"] = json.loads(content)
        except ValueError:
            response["text"] = content.decode(errors="replace")
    body = response.get("body")
    if step.x509:
        response["x509"] = {
            path: describe_x509(content if path == "raw" else get_value(body, path)) for path in step.x509
        }
    if step.sshcert and (certificate := get_value(body, step.sshcert)):
        body["cert"] = describe_ssh_certificate(certificate)
    return response
