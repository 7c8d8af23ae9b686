"""The workloads of all benchmarks.

A workload is a repeated request. Its `items` are the values that differ between repetitions. They are generated, or
written to the server, beforehand.
"""

import base64
import itertools
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol

from benchmarks.macro.generator import PASS_PLACEHOLDER

ITEMS = 1000
ITEMS_BYTES_MAX = 8 << 20  # of all values of one size, so that there are fewer large ones
BATCH = 100
MANY = 20_000  # more than a node caches, so that each read goes to the store
CALLERS = 1000
PASSWORD = "correct horse battery staple"

Items = Sequence[Any]
ItemFactory = Callable[["Server", int], Items]


class Server(Protocol):
    """The operations that prepare a server for a workload, with the root token."""

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Send a request and return the response body."""

    def send(self, workload: RequestSource, size: int) -> None:
        """Send every request of a workload once."""

    def items(self, create_items: ItemFactory, size: int) -> Items:
        """Return the result of `create_items`, cached for each size."""


class RequestSource(Protocol):
    """A workload of any kind."""

    def requests(self, server: Server, token: str, size: int) -> list[str]:
        """Return the encoded requests."""


@dataclass(frozen=True, slots=True)
class Workload:
    """One kind of request.

    In the path, `{size}` is the value size, `{n}` the item's number, and `{run}` a number unique to the run.
    """

    name: str
    summary: str
    method: str
    path: str
    items: ItemFactory
    body: Callable[[Any], Any] | None = None
    headers: Mapping[str, str] = field(default_factory=dict)

    def requests(self, server: Server, token: str, size: int) -> list[str]:
        """Prepare the server, and return the encoded requests."""
        run = next(_RUNS)
        return [
            encode_request(
                self.method,
                self.path.format(size=size, n=number, run=run),
                token,
                None if self.body is None else self.body(item),
                self.headers,
            )
            for number, item in enumerate(server.items(self.items, size))
        ]


@dataclass(frozen=True, slots=True)
class Mix:
    """Several interleaved workloads, each with a weight."""

    name: str
    summary: str
    parts: Sequence[tuple[Workload, int]]

    def requests(self, server: Server, token: str, size: int) -> list[str]:
        """Return the encoded requests."""
        weighted = [(workload.requests(server, token, size), weight) for workload, weight in self.parts]
        rounds = max(len(requests) // weight for requests, weight in weighted)
        endless = [(itertools.cycle(requests), weight) for requests, weight in weighted]
        return [next(requests) for _ in range(rounds) for requests, weight in endless for _ in range(weight)]


@dataclass(frozen=True, slots=True)
class UncachedReads:
    """Reads of many different secrets with many different tokens."""

    name: str
    summary: str

    def requests(self, server: Server, _token: str, size: int) -> list[str]:
        """Return the encoded requests, each with a different token."""
        tokens = server.items(create_tokens, 0)
        return [
            encode_request("GET", f"kv/data/many{size}/{number}", token)
            for number, token in zip(
                range(len(server.items(write_many_secrets, size))), itertools.cycle(tokens), strict=False
            )
        ]


_RUNS = itertools.count()


def encode_request(
    method: str, path: str, token: str, body: object = None, headers: Mapping[str, str] | None = None
) -> str:
    """Return the text of an HTTP/1.1 request."""
    content = "" if body is None else json.dumps(body)
    lines = {"Host": "127.0.0.1", "X-Vault-Token": token, **(headers or {})}
    if content:
        lines |= {"Content-Type": "application/json", "Content-Length": str(len(content))}
    head = "".join(f"{name}: {value}\r\n" for name, value in lines.items())
    return f"{method} /v1/{path} HTTP/1.1\r\n{head}\r\n{content}"


# --- items -------------------------------------------------------------------------------------------


def generate_values(_server: Server, size: int) -> Items:
    """Return distinct strings of `size` bytes."""
    count = max(1, min(ITEMS, ITEMS_BYTES_MAX // size))
    return [(base64.b64encode(number.to_bytes(3, "big")).decode() * (size // 4 + 1))[:size] for number in range(count)]


def generate_one_value(server: Server, size: int) -> Items:
    """Return a single item, for a request that never varies."""
    return generate_values(server, size)[:1]


def write_secrets(server: Server, size: int) -> Items:
    """Write the values to the server, each under its number, and return them."""
    server.send(WRITE, size)
    return server.items(generate_values, size)


def generate_many_values(_server: Server, size: int) -> Items:
    """Return the values for `write_many_secrets`."""
    return [f"{number:08}" * (size // 8) for number in range(MANY)]


def write_many_secrets(server: Server, size: int) -> Items:
    """Write `MANY` secrets, and return their numbers."""
    server.send(WRITE_MANY, size)
    return range(MANY)


def create_tokens(server: Server, _size: int) -> Items:
    """Return many tokens with the same policy."""
    fields = {"policies": ["bench"], "ttl": "24h", "no_parent": True}
    return [server.request("POST", "auth/token/create", fields)["auth"]["client_token"] for _ in range(CALLERS)]


def build_batch(server: Server, size: int) -> Items:
    """Return the body of one batch encryption."""
    return [
        {"batch_input": [_build_body_encoder("plaintext")(value) for value in generate_values(server, size)[:BATCH]]}
    ]


def encrypt_batch(server: Server, size: int) -> Items:
    """Encrypt a batch on the server, and return the ciphertexts."""
    response = server.request("POST", "transit/encrypt/bench", build_batch(server, size)[0])
    return [result["ciphertext"] for result in response["data"]["batch_results"]]


def _build_body_encoder(name: str) -> Callable[[str], dict[str, str]]:
    """Return a function that builds a body with the base64 of an item in the field `name`."""
    return lambda value: {name: base64.b64encode(value.encode()).decode()}


# --- workloads ---------------------------------------------------------------------------------------

WRITE = Workload(
    "kv-write",
    "write a new version of a secret",
    "POST",
    "kv/data/{size}/{n}",
    generate_values,
    lambda value: {"data": {"value": value}},
)

WRITE_MANY = replace(WRITE, path="kv/data/many{size}/{n}", items=generate_many_values)

READ = Workload("kv-read", "read the latest version of a secret", "GET", "kv/data/{size}/{n}", write_secrets)
ENCRYPT = Workload(
    "encrypt",
    "encrypt a value with AES-256-GCM",
    "POST",
    "transit/encrypt/bench",
    generate_values,
    _build_body_encoder("plaintext"),
)
BRIEF_TOKEN = Workload(
    "brief-token",
    "create a token with a TTL of one minute",
    "POST",
    "auth/token/create",
    generate_one_value,
    lambda _: {"ttl": "1m"},
)

WORKLOADS: dict[str, Workload | Mix | UncachedReads] = {
    workload.name: workload
    for workload in (
        READ,
        UncachedReads("kv-read-new", f"read one of {MANY:,} secrets in turn, with one of {CALLERS:,} tokens"),
        WRITE,
        Mix("kv-mixed", "nine reads, then a write", ((READ, 9), (WRITE, 1))),
        Workload(
            "kv-cas",
            "write a new version with check-and-set",
            "POST",
            "kv/data/cas{run}/{n}",
            generate_values,
            lambda value: {"data": {"value": value}, "options": {"cas": PASS_PLACEHOLDER}},
        ),
        Workload("kv-list", "list all secrets under a prefix", "GET", "kv/metadata/{size}?list=true", write_secrets),
        ENCRYPT,
        Workload(
            "decrypt",
            "decrypt a value with AES-256-GCM",
            "POST",
            "transit/decrypt/bench",
            encrypt_batch,
            lambda ciphertext: {"ciphertext": ciphertext},
        ),
        Workload(
            "encrypt-batch",
            f"encrypt {BATCH} values in one request",
            "POST",
            "transit/encrypt/bench",
            build_batch,
            dict,
        ),
        Workload(
            "sign",
            "sign a value with Ed25519",
            "POST",
            "transit/sign/signer",
            generate_values,
            _build_body_encoder("input"),
        ),
        Workload(
            "token-create",
            "create a child token with a TTL of one hour",
            "POST",
            "auth/token/create",
            generate_one_value,
            lambda _: {"ttl": "1h"},
        ),
        Workload("token-lookup", "look up the caller's own token", "GET", "auth/token/lookup-self", generate_one_value),
        Workload(
            "login",
            "log in with userpass, which uses bcrypt",
            "POST",
            "auth/userpass/login/bench",
            generate_one_value,
            lambda _: {"password": PASSWORD},
        ),
        Workload(
            "wrap",
            "wrap a value in a single-use wrapping token",
            "POST",
            "sys/wrapping/wrap",
            generate_values,
            lambda value: {"value": value},
            {"X-Vault-Wrap-TTL": "1h"},
        ),
    )
}
"""The compared workloads. `BRIEF_TOKEN` is excluded, because its expiries would disturb later measurements."""

IN_NAMESPACE = {"X-Vault-Namespace": "tenant"}


def create_tenant_token(server: Server, _size: int) -> Items:
    """Create a namespace with the same KV mount and policy as root, and return its token."""
    server.request("POST", "sys/namespaces/tenant", {})
    server.request("POST", "tenant/sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
    server.request("POST", "tenant/sys/policies/acl/bench", {"policy": POLICY})
    fields = {"policies": ["bench"], "ttl": "24h", "no_parent": True}
    return [server.request("POST", "tenant/auth/token/create", fields)["auth"]["client_token"]]


def write_tenant_secrets(server: Server, size: int) -> Items:
    """Write values to the namespace, each under its number, and return them."""
    server.send(TENANT_WRITE, size)
    return server.items(generate_values, size)


@dataclass(frozen=True, slots=True)
class InNamespace:
    """A workload in a namespace, with a token of that namespace."""

    name: str
    summary: str
    workload: Workload

    def requests(self, server: Server, _token: str, size: int) -> list[str]:
        """Return the requests of the workload."""
        (token,) = server.items(create_tenant_token, 0)
        return replace(self.workload, headers=IN_NAMESPACE).requests(server, token, size)


TENANT_WRITE = InNamespace("kv-write-namespace", "kv-write in a namespace", WRITE)
TENANT_READ = InNamespace("kv-read-namespace", "kv-read in a namespace", replace(READ, items=write_tenant_secrets))
NAMESPACE_WORKLOADS = {workload.name: workload for workload in (TENANT_READ, TENANT_WRITE)}


def create_batch_token(server: Server, _size: int) -> Items:
    """Return the batch token of a login, on a mount that has the tombstone of another role."""
    server.request("POST", "sys/auth/batch", {"type": "approle"})
    fields = {"token_type": "batch", "token_policies": ["bench"], "token_ttl": "24h"}
    for name in ("bench", "deleted"):
        server.request("POST", f"auth/batch/role/{name}", {"role_id": name, **fields})
    server.request("DELETE", "auth/batch/role/deleted")
    secret_id = server.request("POST", "auth/batch/role/bench/secret-id", {})["data"]["secret_id"]
    login = server.request("POST", "auth/batch/login", {"role_id": "bench", "secret_id": secret_id})
    return [login["auth"]["client_token"]]


def create_restricted_token(server: Server, _size: int) -> Items:
    """Return a token with a `deny` inside the grant of its reads, which does not match them."""
    server.request("POST", "sys/policies/acl/deny", {"policy": 'path "kv/data/+/prod/*" { capabilities = ["deny"] }'})
    fields = {"policies": ["bench", "deny"], "ttl": "24h", "no_parent": True}
    return [server.request("POST", "auth/token/create", fields)["auth"]["client_token"]]


@dataclass(frozen=True, slots=True)
class ReadsWithToken:
    """The workload `kv-read` with another kind of token."""

    name: str
    summary: str
    create_token: ItemFactory

    def requests(self, server: Server, _token: str, size: int) -> list[str]:
        """Return the encoded requests."""
        (token,) = server.items(self.create_token, 0)
        return READ.requests(server, token, size)


TOKEN_WORKLOADS = {
    workload.name: workload
    for workload in (
        ReadsWithToken("kv-read-batch", "kv-read with a batch token", create_batch_token),
        ReadsWithToken("kv-read-deny", "kv-read with a policy that denies other secrets", create_restricted_token),
    )
}

POLICY = """
path "kv/data/*"              { capabilities = ["create", "read", "update"] }
path "kv/metadata/*"          { capabilities = ["read", "list"] }
path "transit/encrypt/bench"  { capabilities = ["update"] }
path "transit/decrypt/bench"  { capabilities = ["update"] }
path "transit/sign/signer"    { capabilities = ["update"] }
path "transit/verify/signer"  { capabilities = ["update"] }
path "transit/sign/mldsa"     { capabilities = ["update"] }
path "auth/token/create"      { capabilities = ["update"] }
path "pki/*"                  { capabilities = ["update"] }
path "pki-full/revoke"        { capabilities = ["update"] }
path "pki-external/issue/*"   { capabilities = ["update"] }
path "pki-mldsa/issue/*"      { capabilities = ["update"] }
"""
"""The policy of the workloads' token, in addition to `default`."""

SETUP_REQUESTS: tuple[tuple[str, object], ...] = (
    ("sys/mounts/kv", {"type": "kv", "options": {"version": "2"}}),
    ("sys/mounts/transit", {"type": "transit"}),
    ("transit/keys/bench", {}),
    ("transit/keys/signer", {"type": "ed25519"}),
    ("sys/auth/userpass", {"type": "userpass"}),
    ("auth/userpass/users/bench", {"password": PASSWORD}),
    ("sys/policies/acl/bench", {"policy": POLICY}),
)
"""The requests that provision a new server, in order."""
