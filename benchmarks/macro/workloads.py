"""What is asked of a server: each workload declared once, for every program here.

A workload is a request that is repeated. Its `items` are what the repetitions differ by; they are made, or written to the server, beforehand.
"""

import base64
import itertools
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol

from benchmarks.macro.generator import TURN

ITEMS = 1000
ITEMS_BYTES_MAX = 8 << 20  # of all values of one size, so that there are fewer large ones
BATCH = 100
MANY = 20_000  # more than a node keeps decoded: each is found in the store again when its turn comes
CALLERS = 1000
PASSWORD = "correct horse battery staple"

Items = Sequence[Any]
MakeItems = Callable[["Server", int], Items]


class Server(Protocol):
    """What a preparation may ask of a server, with its root token."""

    def request(self, method: str, path: str, body: object = None) -> Any:
        """One request; the body of its answer."""

    def send(self, workload: "Sendable", size: int) -> None:
        """Every request of a workload, once."""

    def items(self, make: MakeItems, size: int) -> Items:
        """What `make` gives, made once for each size."""


class Sendable(Protocol):
    """Anything that makes requests."""

    def requests(self, server: "Server", token: str, size: int) -> list[str]:
        """The requests, ready to be sent."""


@dataclass(frozen=True, slots=True)
class Workload:
    """One kind of request.

    In the path `{size}` is that of the values, `{n}` the item's number and `{run}` a number that no other run has had.
    """

    name: str
    summary: str
    method: str
    path: str
    items: MakeItems
    body: Callable[[Any], Any] | None = None
    headers: Mapping[str, str] = field(default_factory=dict)

    def requests(self, server: Server, token: str, size: int) -> list[str]:
        """The requests, ready to be sent; what they need is then on the server."""
        run = next(_RUNS)
        return [
            as_text(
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
    """Several workloads in turn, each as often as its share says."""

    name: str
    summary: str
    parts: Sequence[tuple[Workload, int]]

    def requests(self, server: Server, token: str, size: int) -> list[str]:
        """As those of a workload."""
        parts = [(workload.requests(server, token, size), share) for workload, share in self.parts]
        rounds = max(len(requests) // share for requests, share in parts)
        endless = [(itertools.cycle(requests), share) for requests, share in parts]
        return [next(requests) for _ in range(rounds) for requests, share in endless for _ in range(share)]


@dataclass(frozen=True, slots=True)
class Spread:
    """Reads that never repeat: of many secrets in turn, with many tokens."""

    name: str
    summary: str

    def requests(self, server: Server, _token: str, size: int) -> list[str]:
        """As those of a workload, each with a token of its own."""
        tokens = server.items(callers, 0)
        return [
            as_text("GET", f"kv/data/many{size}/{number}", token)
            for number, token in zip(
                range(len(server.items(many_secrets, size))), itertools.cycle(tokens), strict=False
            )
        ]


_RUNS = itertools.count()


def as_text(method: str, path: str, token: str, body: object = None, headers: Mapping[str, str] | None = None) -> str:
    """An HTTP/1.1 request."""
    content = "" if body is None else json.dumps(body)
    lines = {"Host": "127.0.0.1", "X-Vault-Token": token, **(headers or {})}
    if content:
        lines |= {"Content-Type": "application/json", "Content-Length": str(len(content))}
    head = "".join(f"{name}: {value}\r\n" for name, value in lines.items())
    return f"{method} /v1/{path} HTTP/1.1\r\n{head}\r\n{content}"


# --- items -------------------------------------------------------------------------------------------


def values(_server: Server, size: int) -> Items:
    """Texts of that many bytes, each another one."""
    count = max(1, min(ITEMS, ITEMS_BYTES_MAX // size))
    return [(base64.b64encode(number.to_bytes(3, "big")).decode() * (size // 4 + 1))[:size] for number in range(count)]


def one_value(server: Server, size: int) -> Items:
    """For a request that is always the same."""
    return values(server, size)[:1]


def secrets(server: Server, size: int) -> Items:
    """Values that the server has, each under its number."""
    server.send(WRITE, size)
    return server.items(values, size)


def many_values(_server: Server, size: int) -> Items:
    """Texts of that many bytes, for `many_secrets`."""
    return [f"{number:08}" * (size // 8) for number in range(MANY)]


def many_secrets(server: Server, size: int) -> Items:
    """The numbers of secrets that the server has."""
    server.send(WRITE_MANY, size)
    return range(MANY)


def callers(server: Server, _size: int) -> Items:
    """Tokens that may do the same."""
    wanted = {"policies": ["bench"], "ttl": "24h", "no_parent": True}
    return [server.request("POST", "auth/token/create", wanted)["auth"]["client_token"] for _ in range(CALLERS)]


def batch(server: Server, size: int) -> Items:
    """One batch to encrypt."""
    return [{"batch_input": [_encoded("plaintext")(value) for value in values(server, size)[:BATCH]]}]


def ciphertexts(server: Server, size: int) -> Items:
    """What the server makes of a batch."""
    answer = server.request("POST", "transit/encrypt/bench", batch(server, size)[0])
    return [result["ciphertext"] for result in answer["data"]["batch_results"]]


def _encoded(name: str) -> Callable[[str], dict[str, str]]:
    """A body with the item's base64 under a name."""
    return lambda value: {name: base64.b64encode(value.encode()).decode()}


# --- workloads ---------------------------------------------------------------------------------------

WRITE = Workload(
    "kv-write",
    "write a new version of a secret",
    "POST",
    "kv/data/{size}/{n}",
    values,
    lambda value: {"data": {"value": value}},
)

WRITE_MANY = replace(WRITE, path="kv/data/many{size}/{n}", items=many_values)

READ = Workload("kv-read", "read the latest version of a secret", "GET", "kv/data/{size}/{n}", secrets)
ENCRYPT = Workload(
    "encrypt", "encrypt a value with AES-256-GCM", "POST", "transit/encrypt/bench", values, _encoded("plaintext")
)
BRIEF_TOKEN = Workload(
    "brief-token",
    "create a token with a TTL of one minute",
    "POST",
    "auth/token/create",
    one_value,
    lambda _: {"ttl": "1m"},
)

WORKLOADS: dict[str, Workload | Mix | Spread] = {
    workload.name: workload
    for workload in (
        READ,
        Spread("kv-read-new", f"read one of {MANY:,} secrets in turn, with one of {CALLERS:,} tokens"),
        WRITE,
        Mix("kv-mixed", "nine reads, then a write", ((READ, 9), (WRITE, 1))),
        Workload(
            "kv-cas",
            "write a new version with check-and-set",
            "POST",
            "kv/data/cas{run}/{n}",
            values,
            lambda value: {"data": {"value": value}, "options": {"cas": TURN}},
        ),
        Workload("kv-list", "list all secrets under a prefix", "GET", "kv/metadata/{size}?list=true", secrets),
        ENCRYPT,
        Workload(
            "decrypt",
            "decrypt a value with AES-256-GCM",
            "POST",
            "transit/decrypt/bench",
            ciphertexts,
            lambda ciphertext: {"ciphertext": ciphertext},
        ),
        Workload(
            "encrypt-batch", f"encrypt {BATCH} values in one request", "POST", "transit/encrypt/bench", batch, dict
        ),
        Workload("sign", "sign a value with Ed25519", "POST", "transit/sign/signer", values, _encoded("input")),
        Workload(
            "token-create",
            "create a child token with a TTL of one hour",
            "POST",
            "auth/token/create",
            one_value,
            lambda _: {"ttl": "1h"},
        ),
        Workload("token-lookup", "look up the caller's own token", "GET", "auth/token/lookup-self", one_value),
        Workload(
            "login",
            "log in with userpass, which uses bcrypt",
            "POST",
            "auth/userpass/login/bench",
            one_value,
            lambda _: {"password": PASSWORD},
        ),
        Workload(
            "wrap",
            "wrap a value in a single-use wrapping token",
            "POST",
            "sys/wrapping/wrap",
            values,
            lambda value: {"value": value},
            {"X-Vault-Wrap-TTL": "1h"},
        ),
    )
}
"""What is compared. `BRIEF_TOKEN` is not: what ends later would disturb what is measured then."""

IN_NAMESPACE = {"X-Vault-Namespace": "tenant"}


def tenant_token(server: Server, _size: int) -> Items:
    """Create a namespace with the same KV mount and policy as root, and return its token."""
    server.request("POST", "sys/namespaces/tenant", {})
    server.request("POST", "tenant/sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
    server.request("POST", "tenant/sys/policies/acl/bench", {"policy": POLICY})
    wanted = {"policies": ["bench"], "ttl": "24h", "no_parent": True}
    return [server.request("POST", "tenant/auth/token/create", wanted)["auth"]["client_token"]]


def tenant_secrets(server: Server, size: int) -> Items:
    """Write values to the namespace, each under its number, and return them."""
    server.send(TENANT_WRITE, size)
    return server.items(values, size)


@dataclass(frozen=True, slots=True)
class InNamespace:
    """A workload in a namespace, with a token of that namespace."""

    name: str
    summary: str
    workload: Workload

    def requests(self, server: Server, _token: str, size: int) -> list[str]:
        """Return the requests of the workload."""
        (token,) = server.items(tenant_token, 0)
        return replace(self.workload, headers=IN_NAMESPACE).requests(server, token, size)


TENANT_WRITE = InNamespace("kv-write-namespace", "kv-write in a namespace", WRITE)
TENANT_READ = InNamespace("kv-read-namespace", "kv-read in a namespace", replace(READ, items=tenant_secrets))
NAMESPACE_WORKLOADS = {workload.name: workload for workload in (TENANT_READ, TENANT_WRITE)}

POLICY = """
path "kv/data/*"              { capabilities = ["create", "read", "update"] }
path "kv/metadata/*"          { capabilities = ["read", "list"] }
path "transit/encrypt/bench"  { capabilities = ["update"] }
path "transit/decrypt/bench"  { capabilities = ["update"] }
path "transit/sign/signer"    { capabilities = ["update"] }
path "auth/token/create"      { capabilities = ["update"] }
path "pki/*"                  { capabilities = ["update"] }
path "pki-full/revoke"        { capabilities = ["update"] }
"""
"""Of the token that all requests carry, beside `default`."""

FURNITURE: tuple[tuple[str, object], ...] = (
    ("sys/mounts/kv", {"type": "kv", "options": {"version": "2"}}),
    ("sys/mounts/transit", {"type": "transit"}),
    ("transit/keys/bench", {}),
    ("transit/keys/signer", {"type": "ed25519"}),
    ("sys/auth/userpass", {"type": "userpass"}),
    ("auth/userpass/users/bench", {"password": PASSWORD}),
    ("sys/policies/acl/bench", {"policy": POLICY}),
)
"""What is posted to a new server, in this order."""
