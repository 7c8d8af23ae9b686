"""The part of a Consul agent that this server uses, with its own clock.

Source: developer.hashicorp.com/consul, API of `agent/service`, `agent/check`, `session` and `kv`: a check that is not renewed within its
TTL is critical; a session ends at its TTL or later, up to twice that, and its keys cannot be taken for the lock delay; a write
without `acquire` succeeds regardless of the lock. `tests/interop/test_consul.py` compares it with Consul 1.7.
"""

import base64
import json
import re
import threading
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import parse_qs

from support.fakes.vault import FakeRequest, FakeResponse, FakeVault

TTL_SECONDS = (10.0, 86_400.0)


def seconds(text: str) -> float:
    match = re.fullmatch(r"([0-9.]+)(ms|s|m|h)", text)
    assert match is not None, text
    return float(match[1]) * {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0}[match[2]]


@dataclass
class Check:
    ttl: float
    status: str
    renewed: float
    output: str = ""


@dataclass
class Session:
    ttl: float
    delay: float
    renewed: float


@dataclass
class Key:
    value: bytes = b""
    session: str = ""
    lock_index: int = 0
    free_from: float = 0.0
    index: int = 0
    flags: int = 0


@dataclass
class FakeConsul(FakeVault):
    now: Callable[[], float] = lambda: 0.0
    token: str = ""
    services: dict[str, dict[str, Any]] = field(default_factory=dict)
    checks: dict[str, Check] = field(default_factory=dict)
    sessions: dict[str, Session] = field(default_factory=dict)
    keys: dict[str, Key] = field(default_factory=dict)
    index: int = 1
    changed: threading.Condition = field(default_factory=threading.Condition)

    def status(self, check: str) -> str:
        """Return the visible state of a check."""
        state = self.checks[check]
        return "critical" if self.now() > state.renewed + state.ttl else state.status

    def respond(self, request: FakeRequest) -> FakeResponse:
        path, _, query = request.path.partition("?")
        if self.token and request.headers.get("X-Consul-Token") != self.token:
            return FakeResponse(403, b"Permission denied")
        with self.changed:
            parameters = {name: values[0] for name, values in parse_qs(query, keep_blank_values=True).items()}
            first, _, rest = path.partition("/")
            kinds = {"agent": self._agent, "session": self._session, "kv": self._kv}
            return kinds[first](request, rest, parameters) if first in kinds else FakeResponse(404)

    def _agent(self, request: FakeRequest, path: str, _given: dict[str, str]) -> FakeResponse:
        kind, _, name = path.partition("/")
        if path == "service/register":
            service = request.json
            check = service["Check"]
            self.checks[check["CheckID"]] = Check(seconds(check["TTL"]), check["Status"], self.now())
            self.services[service["ID"]] = service
            self.changed.notify_all()
            return FakeResponse()
        verb, _, identity = name.partition("/")
        if (kind, verb) == ("service", "deregister") and identity in self.services:
            self.checks.pop(self.services.pop(identity)["Check"]["CheckID"], None)
            return FakeResponse()
        if (kind, verb) == ("check", "update") and identity in self.checks:
            check = self.checks[identity]
            check.status, check.output, check.renewed = request.json["Status"], request.json["Output"], self.now()
            return FakeResponse()
        return FakeResponse(500, f'Unknown check ID "{identity}"'.encode())

    def _expire(self) -> None:
        for name, session in list(self.sessions.items()):
            if self.now() > session.renewed + 2 * session.ttl:
                self.invalidate_session(name)

    def invalidate_session(self, name: str) -> None:
        """Invalidate a session, as when its node is unreachable for too long."""
        with self.changed:
            session = self.sessions.pop(name, None)
            for key in self.keys.values():
                if session is not None and key.session == name:
                    key.session, key.free_from = "", self.now() + session.delay
                    self._touch(key)

    def _touch(self, key: Key) -> None:
        self.index += 1
        key.index = self.index
        self.changed.notify_all()

    def _session(self, request: FakeRequest, path: str, _given: dict[str, str]) -> FakeResponse:
        self._expire()
        verb, _, name = path.partition("/")
        if verb == "create":
            ttl = seconds(request.json["TTL"])
            if not TTL_SECONDS[0] <= ttl <= TTL_SECONDS[1]:
                return FakeResponse(500, b"Invalid Session TTL")
            name = str(uuid.uuid4())
            self.sessions[name] = Session(ttl, seconds(request.json.get("LockDelay", "15s")), self.now())
            return FakeResponse(200, json.dumps({"ID": name}).encode())
        if verb == "renew":
            if name not in self.sessions:
                return FakeResponse(404, f"Session id '{name}' not found".encode())
            self.sessions[name].renewed = self.now()
            return FakeResponse(200, json.dumps([{"ID": name, "TTL": f"{self.sessions[name].ttl:g}s"}]).encode())
        self.invalidate_session(name)
        return FakeResponse(200, b"true")

    def _kv(self, request: FakeRequest, name: str, given: dict[str, str]) -> FakeResponse:
        self._expire()
        if request.method == "GET":
            if "index" in given:
                since = int(given["index"])
                self.changed.wait_for(
                    lambda: name in self.keys and self.keys[name].index > since, seconds(given["wait"])
                )
            stored_entry = self.keys.get(name)
            if stored_entry is None:
                return FakeResponse(404, b"", {"X-Consul-Index": str(self.index)})
            entry = {
                "Key": name,
                "LockIndex": stored_entry.lock_index,
                "ModifyIndex": stored_entry.index,
                "Flags": stored_entry.flags,
                "Value": base64.b64encode(stored_entry.value).decode() or None,
            }
            entry |= {"Session": stored_entry.session} if stored_entry.session else {}
            return FakeResponse(200, json.dumps([entry]).encode(), {"X-Consul-Index": str(stored_entry.index)})
        key = self.keys.setdefault(name, Key())
        wanted, released = given.get("acquire", ""), given.get("release", "")
        if wanted:
            if wanted not in self.sessions:
                return FakeResponse(500, f"invalid session {wanted!r}".encode())
            if key.session not in ("", wanted) or self.now() < key.free_from:
                return FakeResponse(200, b"false")
            key.lock_index += key.session != wanted
            key.session = wanted
        elif released:
            if key.session != released:
                return FakeResponse(200, b"false")
            key.session = ""
        key.value, key.flags = request.body, int(given.get("flags", 0))
        self._touch(key)
        return FakeResponse(200, b"true")
