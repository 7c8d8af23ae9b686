"""The values that `secret` and `pkiCert` return, with the fields that they have in Vault's agent."""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_node.gotemplate.times import parse_rfc3339
from strongroom_node.gotemplate.values import (
    NilMap,
    NilPointer,
    NilStringList,
    NilStringMap,
    Number,
    StringList,
    StringMap,
    Struct,
    from_bytes,
)

_SURROGATE: Final = re.compile("[\ud800-\udfff]")


def decode_json(text: str, parse_number: Callable[[str], object]) -> Any:
    """Decode JSON as Go does: invalid Unicode becomes U+FFFD, and NaN is an error. Raises ValueError."""

    def reject_constant(_name: str) -> None:
        raise ValueError("not a JSON value")

    try:
        value = json.loads(text, parse_int=parse_number, parse_float=parse_number, parse_constant=reject_constant)
        return _replace_surrogates(value) if re.search(r"\\u[dD][89a-fA-F]|[\ud800-\udfff]", text) else value
    except RecursionError:
        raise ValueError("nested too deeply") from None


def _replace_surrogates(value: Any) -> Any:
    if isinstance(value, dict):
        return {_replace_surrogates(key): _replace_surrogates(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(_replace_surrogates, value))
    return _SURROGATE.sub("\ufffd", value) if type(value) is str else value


@dataclass(frozen=True, slots=True)
class Secret:
    """A server's response. It is kept as JSON text, so that each template gets its own copy to modify."""

    text: str = field(repr=False)
    is_kv: bool = False
    """Whether a user has stored the fields. A null is then a lost value, whereas an engine's means "not applicable"."""

    def build_struct(self) -> Struct:
        """Decode the response into the value of `secret`. Raises ValueError if it is malformed."""
        response = decode_json(self.text, Number)
        try:
            return _build_secret(response)
        except AttributeError, TypeError, ValueError:
            raise ValueError("the response is not a secret") from None


def parse_secret(body: bytes) -> Secret:
    """Validate the JSON body of a response, which may be empty. Raises ValueError."""
    secret = Secret(body.decode(errors="replace").strip() or "{}")
    secret.build_struct()
    return secret


def _build_strings(items: list[Any] | None) -> StringList:
    return StringList(map(str, items)) if items else NilStringList()


def _build_secret(response: dict[str, Any]) -> Struct:
    auth, wrap_info = response.get("auth"), response.get("wrap_info")
    fields = {
        "RequestID": str(response.get("request_id") or ""),
        "LeaseID": str(response.get("lease_id") or ""),
        "LeaseDuration": int(response.get("lease_duration") or 0),
        "Renewable": bool(response.get("renewable")),
        "Data": dict(response.get("data") or {}) or NilMap(),
        "Warnings": _build_strings(response.get("warnings")),
        "Auth": _build_auth(auth) if auth else NilPointer("*dependency.SecretAuth"),
        "WrapInfo": _build_wrap_info(wrap_info) if wrap_info else NilPointer("*dependency.SecretWrapInfo"),
    }
    return Struct("*dependency.Secret", fields)


def _build_auth(auth: dict[str, Any]) -> Struct:
    metadata = auth.get("metadata") or {}
    fields = {
        "ClientToken": str(auth.get("client_token") or ""),
        "Accessor": str(auth.get("accessor") or ""),
        "Policies": _build_strings(auth.get("policies")),
        "Metadata": StringMap({key: str(value) for key, value in metadata.items()}) or NilStringMap(),
        "LeaseDuration": int(auth.get("lease_duration") or 0),
        "Renewable": bool(auth.get("renewable")),
    }
    return Struct("*dependency.SecretAuth", fields)


def _build_wrap_info(wrap_info: dict[str, Any]) -> Struct:
    fields = {
        "Token": str(wrap_info.get("token") or ""),
        "TTL": int(wrap_info.get("ttl") or 0),
        "CreationTime": parse_rfc3339(wrap_info.get("creation_time") or "0001-01-01T00:00:00Z"),
        "WrappedAccessor": str(wrap_info.get("wrapped_accessor") or ""),
    }
    return Struct("*dependency.SecretWrapInfo", fields)


@dataclass(frozen=True, slots=True)
class PEMBundle:
    """A certificate with its key and CAs in PEM, and its validity in Unix seconds (0 if there is no certificate)."""

    certificate: str = ""
    private_key: str = field(default="", repr=False)
    ca: str = ""
    ca_chain: tuple[str, ...] = ()
    not_before: float = 0
    not_after: float = 0
    key_digest: str = ""
    """The private key's SHA-256 hash, or empty if the server's response had no key.

    It is also set in a bundle that was reloaded from disk without its key.
    """
    request_digest: str = ""
    """Identifies the request that the certificate was issued for."""
    keystore: bytes = field(default=b"", repr=False)
    """The PKCS #12 or JKS file, if the request's `format` selects one."""
    keystore_bytes: int = 0
    keystore_digest: str = ""
    """With `keystore_bytes`, identifies the keystore in a rendered file. Both are also set if it was not found."""

    @property
    def lost_fields(self) -> set[str]:
        """The fields with the private key that the certificate was issued with, but that no rendered file has."""
        is_lost = {
            "Key": self.key_digest and not self.private_key,
            "Keystore": self.keystore_digest and not self.keystore,
        }
        return {name for name in is_lost if is_lost[name]}

    def build_struct(self, accessed_fields: set[str]) -> Struct:
        """Return the value of `pkiCert`. When a template reads a field, its name is added to `accessed_fields`."""
        chain = _build_strings(list(self.ca_chain))
        fields = {"Cert": self.certificate, "Key": self.private_key, "CA": self.ca, "CAChain": chain}
        if self.keystore_digest:  # otherwise `.Keystore` fails, instead of rendering an empty file
            fields["Keystore"] = from_bytes(self.keystore)
        return _PEMStruct("dependency.PemEncoded", _TrackedFields(fields, accessed_fields))


class _TrackedFields(Mapping[str, Any]):
    def __init__(self, fields: Mapping[str, Any], accessed_fields: set[str]) -> None:
        self._fields = fields
        self._accessed_fields = accessed_fields

    def __getitem__(self, name: str) -> Any:
        self._accessed_fields.add(name)
        return self._fields[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._fields)

    def __len__(self) -> int:
        return len(self._fields)


class _PEMStruct(Struct):
    @property
    def methods(self) -> Mapping[str, Callable[..., Any]]:
        return {"Data": self._return_self}

    def _return_self(self) -> Struct:
        """Make `.Data.Cert` the same as `.Cert`, so that a certificate reads like a secret."""
        return self
