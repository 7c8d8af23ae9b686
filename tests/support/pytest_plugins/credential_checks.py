"""A pytest plugin that checks what the built-in routes of in-process nodes hand out, in every test.

- A response with a credential must agree with its route's `read_exposure` or `write_exposure`.
- Storage keys are not encrypted. No credential may appear in one, and an ID only below `PUBLIC_ID_PREFIXES`.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import fields, is_dataclass
from itertools import islice

import msgspec
import pytest
from support.pytest_plugins import request_observer
from support.pytest_plugins.request_observer import ObservedRequest

from strongroom_node.sdk.path import Exposure
from strongroom_node.sdk.request import Operation
from strongroom_node.system.offboarding.exposure import EXPOSING_OPERATIONS, classify_request, is_built_in

PUBLIC_ID_PREFIXES = (
    # Names that callers choose, which may be IDs.
    *("kv:", "sys/policy/"),
    # Every request that names one of these objects needs a token, and a policy that allows it.
    *("core/auth/", "core/mounts/", "core/trash/", "lease/", "shares/sender/", "sync/", "webhooks/"),
    *("identity/entity/", "identity/alias/", "identity/group/", "identity/group-alias/", "identity/scim/"),
    *("approle:accessor/", "pki:issuer/", "pki:key/", "pki:list/", "ssh:issuer/"),
    *("transit:trash/", "transit:version/"),
    *(f"{method}:.trashed-aliases/" for method in ("approle", "jwt", "userpass")),
    *("pki-external-ca:order/", "pki-external-ca:open/", "pki-external-ca:serial/", "pki-external-ca:revocation/"),
    # The IDs of a method and an entity, which select a factor but do not replace it.
    *("mfa/method/", "mfa/secret/", "mfa/tries/", "mfa/invitation/"),
    # An account's name, which needs its password.
    *("database:user/", "oidc/client-id/"),
    # ACME requests are signed with the account's key, and a nonce is stored once it is spent.
    "pki:acme/",
    # A serial number is public, like its certificate. The inventory returns one as its cursor.
    *("pki:cert/", "pki:end/", "pki:name/"),
)
"""Where keys may contain generated IDs, because knowing one grants nothing. `TYPE:` stands for a mount's prefix."""

RESPONSES_PER_ROUTE_MAX = 8
ITEMS_MAX = 64
TEXT_CHARACTERS_MAX = 8192
"""These limits bound the cost in tests with many or large responses."""

_CREDENTIAL_NAME = re.compile(
    r"(?!borrower_client_token)"  # Vault's name for the hash of a token
    r"(.*_)?(password|secret|token|(private|secret|unlock)_key)|secret_id|invitation|otp|code"
)
_CREDENTIAL_TEXT = re.compile(r"PRIVATE KEY-----|^hv[sb]\.")
_WORD = re.compile(r"[\w-]{16,128}", re.ASCII)
_RANDOM_WORD = re.compile(r"[0-9a-f-]{32,}|.*([a-z0-9][A-Z].*){2}")
_KEY = re.compile(r"(?:ns/[^/]+/)?((?:logical|auth)/[^/]+/)?(.*)", re.DOTALL)
_KEY_REPORTS = frozenset({"takeover", "replication/dr/lost"})
"""The routes whose field `path` is a storage key, so that it is always found in one."""
_CALLERS_DATA_TYPES = frozenset({"kv", "cubbyhole"})


class CredentialChecks:
    """Collects one test's responses and storage keys."""

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        self._violations: list[str] = []
        self._keys: set[bytes] = set()
        self._mount_types: dict[str, str] = {}
        self._response_counts: Counter[tuple[int, Operation]] = Counter()
        self._callers_words: set[str] = set()
        self._origins: dict[tuple[str, bool], str] = {}
        """The field and route that returned a word, by the word and whether it is part of a credential."""

    def pytest_sessionstart(self) -> None:
        request_observer.request_listeners.append(self.add_request)
        request_observer.write_listeners.append(self.add_writes)

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_teardown(self) -> None:
        for message in self.pop_violations():
            request_observer.report_violation(message)

    def add_writes(self, writes: Mapping[bytes, bytes | None]) -> None:
        """Collect the keys, including deleted ones, which the log has too. Tests that send no request are skipped."""
        if self._response_counts:
            self._keys.update(writes)

    def add_request(self, observed: ObservedRequest) -> None:
        request, route, path = observed.request, observed.route, observed.request.declaration
        if route is None or path is None or request.operation not in EXPOSING_OPERATIONS:
            return
        self._keys.update(key.encode() for key in observed.written_keys)
        self._callers_words.update(_WORD.findall(request.path))
        if observed.has_failed or not is_built_in(route, path) or not _is_product_route(route):
            return
        self._mount_types[route.mount.storage_prefix] = route.type.name
        self._response_counts[id(path), request.operation] += 1
        if self._response_counts[id(path), request.operation] > RESPONSES_PER_ROUTE_MAX:
            return
        sent = "\n".join((request.token, *(text for _, text in _iter_strings("", request.data))))
        self._callers_words.update(_WORD.findall(sent))
        label = f"{request.operation.value} {route.type.name}:{path.pattern}"
        credential_names = []
        for name, text, is_credential in _iter_response_values(observed):
            if is_credential and text not in sent and name != "wrapping_token":
                credential_names.append(name)
            if name == "path" and path.pattern in _KEY_REPORTS and not is_credential:
                continue
            for word in _find_random_words(text):
                if word not in self._callers_words or (is_credential and name != "role_id"):
                    self._origins.setdefault((word, is_credential), f"`{name}` of {label}")
        if credential_names and not path.unauthenticated and not _is_credential_declared(observed):
            self._violations.append(f"{label} returned `{credential_names[0]}`: declare its true exposure")

    def pop_violations(self) -> list[str]:
        """Search the storage keys, return all violations, and start again."""
        violations = self._violations
        if self._origins:
            keys = [self._normalize_key(key.decode(errors="replace")) for key in self._keys]
            other_keys = [key for key in keys if not key.startswith(("?:", *PUBLIC_ID_PREFIXES))]
            texts = {True: "\n".join(keys), False: "\n".join(other_keys)}
            for (word, is_credential), origin in self._origins.items():
                if word in texts[is_credential]:
                    advice = "store a hash" + ("" if is_credential else ", or extend PUBLIC_ID_PREFIXES")
                    matches = {_WORD.sub("*", key) for key in (keys if is_credential else other_keys) if word in key}
                    violations += [f"the storage key {key} contains {origin}: {advice}" for key in sorted(matches)]
        self._reset()
        return violations

    def _normalize_key(self, key: str) -> str:
        """Remove a namespace's prefix, and replace a mount's with its type; `?` is a plugin's or unused mount."""
        mount_prefix, rest = _KEY.fullmatch(key).groups()
        return f"{self._mount_types.get(mount_prefix, '?')}:{rest}" if mount_prefix else rest


def _find_random_words(text: str) -> list[str]:
    """Return the first parts of a value that look generated, unless it is a hash from the audit log."""
    return [] if text.startswith("hmac-") else list(filter(_RANDOM_WORD.fullmatch, _WORD.findall(text)[:4]))


def _is_product_route(route) -> bool:
    """Return False for a fake engine, which a test may have added to a registry."""
    return type(route.engine).__module__.startswith("strongroom_node.") and ".sdk." not in type(route.engine).__module__


def _is_credential_declared(observed: ObservedRequest) -> bool:
    request, route, secret = observed.request, observed.route, observed.response.secret
    path = request.declaration
    if (path.read_exposure if request.operation is Operation.READ else path.write_exposure) is None:
        return False
    exposure = classify_request(route, request.operation, request.relative)
    if exposure is Exposure.LEASE:
        return secret is not None and any(
            each.name == secret.kind and (each.revoke or each.drop) for each in route.type.secrets
        )
    return exposure is not Exposure.NOTHING


def _iter_response_values(observed: ObservedRequest) -> Iterator[tuple[str, str, bool]]:
    """Yield the name and text of each value, and whether it is a credential."""
    response = observed.response
    if response is None:
        return
    if response.wrap_info is not None:
        yield "wrapping_token", response.wrap_info.token, True
        yield "accessor", response.wrap_info.accessor, False
    if response.secret is not None:
        yield "lease_id", response.secret.lease_id, False
    data = None if observed.route.type.name in _CALLERS_DATA_TYPES else response.data
    if response.raw is not None and len(response.raw.body) <= TEXT_CHARACTERS_MAX:
        with suppress(msgspec.DecodeError, UnicodeDecodeError):
            data = msgspec.json.decode(response.raw.body)
    secret_names = {name for name, field in observed.request.declaration.response_fields.items() if field.secret}
    secret_names |= {"mfa_request_id", "role_id"} if observed.route.type.name == "approle" else {"mfa_request_id"}
    for name, text in _iter_strings("", (data, response.auth, response.headers)):
        if text.startswith("otpauth://"):
            yield name, text.partition("secret=")[2].partition("&")[0], True
        is_named = name in secret_names or (_CREDENTIAL_NAME.fullmatch(name) and _find_random_words(text))
        yield name, text, bool(is_named or _CREDENTIAL_TEXT.search(text))


def _iter_strings(name: str, value: object, depth: int = 5) -> Iterator[tuple[str, str]]:
    if isinstance(value, msgspec.Struct):
        value = msgspec.structs.asdict(value)
    elif is_dataclass(value):
        value = {field.name: getattr(value, field.name) for field in fields(value)}
    if isinstance(value, str):
        if 0 < len(value) <= TEXT_CHARACTERS_MAX:
            yield name, value
    elif depth and isinstance(value, dict):
        for key, item in islice(value.items(), ITEMS_MAX):
            yield from _iter_strings(str(key), item, depth - 1)
    elif depth and isinstance(value, list | tuple):
        for item in value[:ITEMS_MAX]:
            yield from _iter_strings(name, item, depth - 1)
