"""Matches requests to the methods of Google's discovery documents, and validates what is sent and returned.

A mismatch raises AssertionError, which fails the test.
"""

import base64
import json
import re
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from urllib.parse import unquote

from support.fakes.cloud import CloudRequest, CloudResponse

PROJECT = "my-project"
REGIONAL_SERVICES = ("aiplatform", "dataproc", "secretmanager")
"""These serve a regional resource only at its region's host. The documents list hosts, but do not say who needs them."""

_TYPES = {"string": str, "boolean": bool, "integer": int, "number": (int, float), "array": list, "object": dict}
_FORMATS = {
    "int64": r"-?\d+",
    "uint64": r"\d+",
    "google-duration": r"\d+(\.\d+)?s",
    "google-datetime": r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z",
}
_STATUSES = {
    400: "INVALID_ARGUMENT",
    401: "UNAUTHENTICATED",
    403: "PERMISSION_DENIED",
    404: "NOT_FOUND",
    409: "ABORTED",
    412: "FAILED_PRECONDITION",
    429: "RESOURCE_EXHAUSTED",
    503: "UNAVAILABLE",
}


def build_error(status, message, code="", reason=""):
    error = {"code": status, "message": message, "status": code or _STATUSES.get(status, "INTERNAL")}
    error |= {"errors": [{"message": message, "domain": "usageLimits", "reason": reason}]} if reason else {}
    return CloudResponse(status, {"error": error})


def format_time(seconds):
    return datetime.fromtimestamp(int(seconds), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def handles(*method_ids):
    """Mark a handler of API methods, by glob patterns of their IDs. It receives a `Call`, and returns the body."""

    def mark(handler):
        handler.method_ids = method_ids
        return handler

    return mark


def iterate_methods(resource):
    yield from resource.get("methods", {}).values()
    for child in resource.get("resources", {}).values():
        yield from iterate_methods(child)


@dataclass
class Call:
    """A valid request. `ids` are the variable segments of its path, and `caller` is the token's account."""

    request: CloudRequest
    method: dict
    schemas: dict
    ids: tuple[str, ...]
    caller: object = None

    @property
    def body(self):
        return self.request.json

    def require(self, permission):
        if not self.caller.has_permission(permission):
            raise build_error(403, f"Permission '{permission}' denied on resource (or it may not exist).")

    def validate_response(self, body):
        if "response" in self.method:
            _validate(body, self.method["response"], self.schemas, f"response of {self.method['id']}")


def locate_documents():
    return Path(find_spec("googleapiclient").origin).parent / "discovery_cache" / "documents"


@cache
def _load_document(name):
    path = locate_documents() / f"{name}.json"
    if not path.exists():
        return None
    document = json.loads(path.read_bytes())
    document["routes"] = [
        (method, document["servicePath"] + method.get("flatPath", method["path"]))
        for method in iterate_methods(document)
    ]
    return document


def _match_template(template, path):
    if template.endswith("/cryptoKeys/{cryptoKeysId}:encrypt") and "/cryptoKeyVersions/" in path:
        template = template.replace(":encrypt", "/cryptoKeyVersions/{id}:encrypt")  # `flatPath` omits this form
    if template.count("/") != path.count("/"):
        return None
    return re.fullmatch("([^/]+)".join(map(re.escape, re.split(r"\{[^}]+\}", template))), path)


def _list_root_urls(document, path):
    location = re.search("/(?:locations|regions)/([^/]+)/", path)
    if location is None or document["name"] not in REGIONAL_SERVICES:
        return [document["rootUrl"]]
    regional = [endpoint["endpointUrl"] for endpoint in document["endpoints"] if endpoint["location"] == location[1]]
    return regional or [document["rootUrl"]]


def match_call(request):
    """Return the call that a request makes."""
    path = request.target.partition("?")[0][1:]
    service = request.host.partition(".")[0].rpartition("-")[2]
    for version in path.split("/")[:2]:
        document = _load_document(f"{service}.{version}")
        if document is None or f"https://{request.host}/" not in _list_root_urls(document, path):
            continue
        matches = [
            (method, match)
            for method, template in document["routes"]
            if method["httpMethod"] == request.method and (match := _match_template(template, path))
        ]
        if matches:
            method, match = min(matches, key=lambda pair: sum(map(len, pair[1].groups())))  # the most literal one
            _validate_request(request, method, document, path)
            return Call(request, method, document["schemas"], tuple(map(unquote, match.groups())))
    raise AssertionError(f"no discovery document has {request}")


def _validate_request(request, method, document, path):
    parameters = document.get("parameters", {}) | method.get("parameters", {})
    pattern = re.sub(
        r"\\\{(\\\+)?(\w+)\\\}",
        lambda found: f"(?P<{found[2]}>{'.+' if found[1] else '[^/]+'})",
        re.escape(document["servicePath"] + method["path"]),
    )
    for name, value in re.fullmatch(pattern, path).groupdict().items():
        assert re.fullmatch(parameters[name].get("pattern", ".+"), unquote(value)), f"{request}: invalid {name}"
    for name, value in request.query.items():
        assert parameters.get(name, {}).get("location") == "query", f"{request}: unknown parameter {name}"
        assert value in parameters[name].get("enum", [value]), f"{request}: invalid {name}"
    for name, parameter in parameters.items():
        is_required = parameter.get("required") and parameter["location"] == "query"
        assert name in request.query or not is_required, f"{request}: {name} is missing"
    if "request" in method:
        assert request.headers.get("content-type") == "application/json", f"{request} needs a JSON body"
        _validate(request.json, method["request"], document["schemas"], str(request))
    else:
        assert not request.body, f"{request} takes no body"


def _validate(value, schema, schemas, where):
    schema = schemas[schema["$ref"]] if "$ref" in schema else schema
    if schema["type"] == "any":
        return
    assert isinstance(value, _TYPES[schema["type"]]), f"{where} is not of type {schema['type']}"
    if isinstance(value, dict):
        for name, item in value.items():
            item_schema = schema.get("properties", {}).get(name) or schema.get("additionalProperties")
            assert item_schema is not None, f"{where} has the unknown field {name}"
            _validate(item, item_schema, schemas, f"{where}.{name}")
    elif isinstance(value, list):
        for item in value:
            _validate(item, schema["items"], schemas, f"{where}[]")
    elif isinstance(value, str):
        assert value in schema.get("enum", [value]), f"{where} is not one of {schema['enum']}"
        assert re.fullmatch(_FORMATS.get(schema.get("format"), "(?s).*"), value), f"{where} has the wrong format"
        if schema.get("format") == "byte":
            base64.b64decode(value, validate=True)
