"""Tokens and leases as Vault stores and issues them, for a `SourceStorage` or one of its namespaces."""

import hashlib
import os
from datetime import UTC, datetime

from support.harness.node import START
from support.takeover.storage import encode_protobuf, encrypt

from strongroom_node.sdk.parsing.encoding import encode_base64url

SECOND = 10**9


def format_time(offset):
    """Format a time in seconds after the takeover. None is Go's zero time."""
    return "0001-01-01T00:00:00Z" if offset is None else datetime.fromtimestamp(START + offset, UTC).isoformat()


def get_suffix(namespace):
    return f".{namespace.id}" if namespace.path else ""


def put_token(namespace, path="auth/token/create", *, expires_in=3600, auth=(), lease=(), **fields):
    """Store a service token, and return it. `auth` and `lease` change its lease; with `lease=None` it has none."""
    token = fields.pop("id", f"hvs.{os.urandom(12).hex()}{get_suffix(namespace)}")
    name = fields.pop("salted_id", "h" + hashlib.sha256(token.encode()).hexdigest())
    record = {"type": 1, "id": token, "accessor": os.urandom(12).hex() + get_suffix(namespace), "path": path}
    record |= {"policies": ["default"], "creation_time": int(START) - 60, "ttl": 3660 * SECOND}
    record |= {"namespace_id": namespace.id if namespace.path else "root", "cubbyhole_id": os.urandom(12).hex()}
    namespace.put(f"sys/token/id/{name}", record | fields)
    if lease is not None:
        stored = {"client_token": token, "path": path, "issue_time": format_time(-60), "secret": None}
        stored |= {
            "expire_time": format_time(expires_in),
            "auth": {"lease": 3660 * SECOND, "renewable": True, **dict(auth)},
        }
        namespace.put(f"sys/expire/id/{path}/{name}{get_suffix(namespace)}", stored | dict(lease))
    return token


def put_lease(namespace, path, internal, token="", *, expires_in=3600, **fields):
    """Store the lease of a secret, and return its ID. `internal` includes `secret_type`."""
    lease_id = f"{path}/{os.urandom(12).hex()}{get_suffix(namespace)}"
    record = {"lease_id": lease_id, "client_token": token, "path": path, "issue_time": format_time(-60)}
    record |= {"expire_time": format_time(expires_in), "auth": None}
    record |= {"secret": {"lease": 3660 * SECOND, "renewable": True, "internal_data": internal}}
    namespace.put(f"sys/expire/id/{lease_id}", record | fields)
    return lease_id


def sign_token(token):
    """Return the form in which Vault's clients hold a service token."""
    return "hvs." + encode_base64url(encode_protobuf({1: 1, 2: os.urandom(32), 3: {1: token, 2: 70}}))


def build_batch_token(namespace, claims=(), *, header=b"\0\0\0\1\2", prefix="hvb."):
    """Return a batch token that is valid for an hour. `claims` replaces fields by their numbers."""
    fields = {4: ["default"], 5: "auth/token/create", 9: int(START), 10: 3600 * SECOND, 18: 2}
    fields |= {16: namespace.id if namespace.path else "root", **dict(claims)}
    frame = header + encrypt(namespace.storage.term_key, encode_protobuf(fields))
    return prefix + encode_base64url(frame) + get_suffix(namespace)
