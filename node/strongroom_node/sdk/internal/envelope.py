"""Vault's response envelope: the JSON object around the data of every response."""

from typing import Any

import msgspec

from strongroom_node.sdk.response import Auth, Response, WrapInfo


class Envelope(msgspec.Struct):
    """The members of every response, in Vault's order."""

    request_id: str
    lease_id: str
    renewable: bool
    lease_duration: int
    data: dict[str, Any] | None
    wrap_info: dict[str, Any] | None
    warnings: list[str] | None
    auth: dict[str, Any] | None
    mount_type: str

    def __repr__(self) -> str:
        """Omit the contents."""
        return "<Envelope>"


def build_envelope(request_id: str, response: Response) -> Envelope:
    """Build the envelope as a struct, which encodes faster than a dictionary.

    If `response.flat` is set, use `build_envelope_dict`, which repeats `data` at the top level.

    A wrapped response has an empty request ID and no data, because it must reveal nothing about its contents.
    """
    wrap_info, secret, auth = response.wrap_info, response.secret, response.auth
    return Envelope(
        request_id="" if wrap_info is not None else request_id,
        lease_id="" if secret is None else secret.lease_id,
        renewable=secret is not None and secret.renewable,
        lease_duration=response.lease_duration if secret is None else int(secret.ttl),
        data=None if wrap_info is not None else response.data,
        wrap_info=None if wrap_info is None else _format_wrap_info(wrap_info),
        warnings=response.warnings or None,
        auth=None if auth is None or wrap_info is not None else _format_auth(auth),
        mount_type=response.mount_type,
    )


def build_envelope_dict(request_id: str, response: Response) -> dict[str, Any]:
    """Build the JSON object of any response. Values in `data` may be `msgspec.Raw`, which is emitted verbatim."""
    body = msgspec.structs.asdict(build_envelope(request_id, response))
    return {**response.data, **body} if response.flat and response.data is not None else body


def _format_wrap_info(info: WrapInfo) -> dict[str, Any]:
    formatted: dict[str, Any] = {
        "token": info.token,
        "accessor": info.accessor,
        "ttl": info.ttl,
        "creation_time": info.creation_time,
        "creation_path": info.creation_path,
    }
    if info.wrapped_accessor:
        formatted["wrapped_accessor"] = info.wrapped_accessor
    return formatted


def _format_auth(auth: Auth) -> dict[str, Any]:
    formatted: dict[str, Any] = {
        "client_token": auth.client_token,
        "accessor": auth.accessor,
        "policies": auth.policies,
        "token_policies": auth.token_policies,
    }
    if auth.identity_policies:
        formatted["identity_policies"] = auth.identity_policies
    return {
        **formatted,
        "metadata": auth.metadata or None,
        "lease_duration": auth.lease_duration,
        "renewable": auth.renewable,
        "entity_id": auth.entity_id,
        "token_type": auth.token_type,
        "orphan": auth.orphan,
        "mfa_requirement": auth.mfa_requirement,
        "num_uses": auth.num_uses,
    }
