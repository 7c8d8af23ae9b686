"""Audit entries in Vault's format: one JSON object per request and one per response, with HMACs in place of secrets.

Entries are built for every request and device, so this is a hot path. The fields that a request entry and its response
entry share are encoded once. The fields that depend only on the caller and the mount are cached in encoded form until
the token or the mount changes.
"""

from typing import Any, Final, NamedTuple

import msgspec

from strongroom_client.common.inline_auth import PARAMETER_PREFIX
from strongroom_node.audit import anonymous
from strongroom_node.audit.hashing import WHOLE_OBJECT_KEY, Hasher
from strongroom_node.sdk.internal.scim import SCIMWrite
from strongroom_node.sdk.mount import RUNNING_VERSION, Mount
from strongroom_node.sdk.namespace import ROOT_NAMESPACE, Namespace
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_micros
from strongroom_node.sdk.request import LISTS, Operation, Request
from strongroom_node.sdk.response import Auth, EncodedResponse, Response, WrapInfo
from strongroom_node.sdk.token import TokenEntry, derive_client_id
from strongroom_node.tokens.vault_tokens import extract_stored_token

CALLER_MOUNT_CACHE_SIZE: Final = 4096
"""Maximum number of (caller, mount) pairs whose encoded fields are cached, at about 1 KiB each."""

DATA_CACHE_SIZE: Final = 4096
CACHED_DATA_BYTES_MAX: Final = 4096
"""Limits for the cache of hashed response data: the number of entries, and the size of each."""

PENDING_WARNING: Final = "approval required: the request has not run; unwrap the wrapping token once it is approved"
"""The warning of a request that waits for approval. In files of 0.9.0 and earlier, only this text identifies one."""

_SECRET_HEADERS: Final = frozenset({"authorization", "cookie", "x-vault-token"})
"""Headers that are hashed even if the configuration asks for their plain value."""

_encode: Final = msgspec.json.Encoder(enc_hook=str).encode
_NO_KEYS: Final[frozenset[str]] = frozenset()


class EntryFormat(NamedTuple):
    """The format options of a device."""

    log_raw: bool = False
    hmac_accessor: bool = True
    elide_list_responses: bool = False


class ShareEvent(msgspec.Struct, frozen=True):
    """An operation on a link that shares the secret at `path`, which starts at the root namespace.

    As the `source` of a response without data, it becomes the entry's `response.share`.
    """

    operation: str
    path: str
    shared_by: str
    shared_at: str
    mount_point: str = ""
    mount_accessor: str = ""


class ApprovalHold(msgspec.Struct, frozen=True):
    """A request that did not run because it needs approval, with the reason that its sender gave.

    As the `source` of a response without data, it becomes the entry's `response.approval`.
    """

    status: str
    reason: str = ""


_MEMBER_BY_SOURCE_TYPE: Final[dict[type, str]] = {ShareEvent: "share", SCIMWrite: "scim", ApprovalHold: "approval"}


class _CallerMountPart(msgspec.Struct, frozen=True, array_like=True):
    """The part of an entry that all requests from one caller to one mount share.

    It is valid while the first four fields match the request. The next three are encoded JSON.
    """

    caller: TokenEntry | None
    identity_policies: tuple[str, ...]
    granting_namespaces: tuple[Namespace, ...]
    mount: Mount | None
    auth: bytes
    """The complete value of `auth`."""
    request: bytes
    """Members of `request`, each followed by a comma."""
    response: bytes
    """The start of `response`: an opening brace, then members that are each followed by a comma."""
    is_anonymous: bool = False
    """Whether the size limits of `anonymous.py` apply."""


class _CachedData(NamedTuple):
    """Cached response data, hashed and encoded as JSON. It is valid for the same `Response.source` and mount."""

    source: object
    mount: Mount | None
    data: msgspec.Raw


class SharedPart(msgspec.Struct):
    """The part that a request entry and its response entry share. `request` is their encoded `request` object."""

    caller_mount_part: _CallerMountPart = msgspec.field(name="common")
    request: bytes


class _RequestMembers(msgspec.Struct):
    """The members of `request` that are always present and vary per request."""

    id: str
    operation: Operation
    path: str
    remote_address: str
    remote_port: int


class EntryBuilder:
    """The builder of one device's entries."""

    def __init__(self, hasher: Hasher, entry_format: EntryFormat) -> None:
        self.hasher = hasher
        self._entry_format = entry_format
        self._caller_mount_parts: dict[tuple[object, ...], _CallerMountPart] = {}
        self._cached_data: dict[str, _CachedData] = {}

    def clear_caches(self) -> None:
        """Evict the cached parts of entries, which refer to decrypted tokens and secrets."""
        self._caller_mount_parts.clear()
        self._cached_data.clear()

    def build_shared_part(self, request: Request, headers: dict[str, Any]) -> SharedPart:
        """Build the part that both entries share. Call this after the ACL check.

        `headers` holds the audited request headers by lowercase name, with their HMAC flag.
        """
        caller, mount = request.auth, request.mount
        # A token that Vault signed has many valid encodings. The cached fields hold the hash of the encoding that the
        # client sent, so that hash is the cache key.
        token_id = caller and (self.hasher.hash_text(request.token) if caller.has_signed_form else caller.key)
        key = (token_id, mount.uuid if mount else request.namespace, request.granting_policies)
        caller_mount_part = self._caller_mount_parts.get(key)
        if (
            caller_mount_part is None
            or caller_mount_part.caller is not caller
            or caller_mount_part.mount is not mount
            or caller_mount_part.identity_policies != request.identity_policies
            or caller_mount_part.granting_namespaces != request.granting_namespaces
            or not request.is_allowed
        ):
            caller_mount_part = self._build_caller_mount_part(key, request)
        path = request.path
        optional_members = self._format_request(request, headers)
        if caller_mount_part.is_anonymous:
            path = anonymous.shorten_text(path, self.hasher)
            self._limit_request(request, optional_members)
        members = _encode(
            _RequestMembers(request.id, request.operation, path, request.remote_address, request.remote_port)
        )
        encoded_members = b",".join((members[:-1], caller_mount_part.request))
        return SharedPart(caller_mount_part, _complete_json_object(encoded_members, optional_members))

    def build_request_entry(self, shared: SharedPart, time: str, error: str) -> bytes:
        """Build a request entry. `time` is in RFC 3339 format."""
        start = f'{{"time":"{time}","type":"request","auth":'.encode()
        end = self._encode_error(shared, error) if error else b""
        return b"".join((start, shared.caller_mount_part.auth, b',"request":', shared.request, end, b"}"))

    def build_response_entry(
        self, shared: SharedPart, request: Request, response: Response | None, time: str, error: str
    ) -> bytes:
        """Build the response entry for a response or an error."""
        auth = shared.caller_mount_part.auth
        if request.auth is None and response is not None and response.auth is not None:
            auth = _encode(self._format_issued_token(response.auth))  # a login: the caller is known only now
        start = f'{{"time":"{time}","type":"response","auth":'.encode()
        members = self._format_response(request, response, error)
        if shared.caller_mount_part.is_anonymous:
            self._limit_response(request, response, members)
        response_json = _complete_json_object(shared.caller_mount_part.response, members)
        end = self._encode_error(shared, error) if error else b""
        return b"".join((start, auth, b',"request":', shared.request, b',"response":', response_json, end, b"}"))

    def _encode_error(self, shared: SharedPart, error: str) -> bytes:
        """Encode the `error` member with a leading comma."""
        if shared.caller_mount_part.is_anonymous:  # many errors quote the input
            error = anonymous.shorten_text(error, self.hasher)
        return b',"error":' + _encode(error)

    # --- limits for anonymous callers

    def _limit_request(self, request: Request, members: dict[str, Any]) -> None:
        if "data" in members:
            unhashed_keys = request.mount.config.audit_non_hmac_request_keys if request.mount else ()
            members["data"] = self._limit_data(request, request.data, members["data"], unhashed_keys)
        if "client_token" in members:
            token = members["client_token"]
            members["client_token"] = anonymous.shorten_text(token, self.hasher, anonymous.SHORT_TEXT_BYTES_MAX)
        for name, values in members.get("headers", {}).items():
            members["headers"][name] = anonymous.shorten_list(values, self.hasher)

    def _limit_response(self, request: Request, response: Response | None, members: dict[str, Any]) -> None:
        if response is not None and not (request.declaration is not None and request.declaration.unauthenticated):
            return  # a wrapping token has been spent for this response
        if "data" in members:
            unhashed_keys = request.mount.config.audit_non_hmac_response_keys if request.mount else ()
            if response is not None and response.data is not None:
                members["data"] = self._limit_data(request, response.data, members["data"], unhashed_keys)
            else:  # an error or a raw body, which is large only with `log_raw`
                members["data"] = {
                    name: anonymous.shorten_text(value, self.hasher) if isinstance(value, str) else value
                    for name, value in members["data"].items()
                }
        if "warnings" in members:
            members["warnings"] = anonymous.shorten_list(members["warnings"], self.hasher)

    def _limit_data(self, request: Request, data: dict[str, Any], hashed: Any, unhashed_keys: tuple[str, ...]) -> Any:
        """Replace `hashed` data that is too large by one HMAC, and the declared or unhashed fields that fit."""
        is_summary = isinstance(hashed, dict) and WHOLE_OBJECT_KEY in hashed
        if not is_summary and anonymous.fits(hashed, anonymous.DATA_BYTES_MAX):
            return hashed
        names = (*unhashed_keys, *(request.declaration.fields if request.declaration else ()))
        fields = {name: data[name] for name in names if isinstance(data.get(name), str | int)}
        return anonymous.select_fields(
            self._hash_data(request, fields, unhashed_keys).items(),
            self.hasher.hash_whole(_omit_unaudited_fields(request, data)),
        )

    # --- hashing

    def _hash_text(self, value: str) -> str:
        return value if self._entry_format.log_raw else self.hasher.hash_text(value)

    def _hash_accessor(self, value: str) -> str:
        return self._hash_text(value) if self._entry_format.hmac_accessor else value

    def _hash_data(self, request: Request, data: dict[str, Any], unhashed_keys: tuple[str, ...]) -> Any:
        """Hash request or response data, without the fields that must not be audited in any form."""
        data = _omit_unaudited_fields(request, data)
        if self._entry_format.log_raw:
            return data
        return self.hasher.hash_data(data, frozenset(unhashed_keys) if unhashed_keys else _NO_KEYS)

    # --- the request

    def _build_caller_mount_part(self, key: tuple[object, ...], request: Request) -> _CallerMountPart:
        caller, mount, namespace = request.auth, request.mount, request.resolved_namespace
        auth: dict[str, Any] = {"token_type": "default"}
        request_members: dict[str, Any] = {"namespace": {"id": namespace.id, **_omit_empty(path=namespace.path)}}
        response_members = {} if mount is None else _format_mount(mount, namespace)
        if mount is not None:
            # The version that an external plugin runs depends on pins and reloads, so it is not known here.
            version = "" if mount.is_external else RUNNING_VERSION
            request_members |= response_members | _omit_empty(mount_running_version=version)
            response_members |= _omit_empty(mount_running_plugin_version=version)
        if caller is not None:
            token, accessor = (
                self._hash_text(request.token),
                self._hash_accessor(caller.accessor) if caller.accessor else "",
            )
            auth = _format_caller(
                token, accessor, caller, request.identity_policies, self._format_metadata(caller.meta)
            )
            if caller.has_signed_form:  # as in Vault, all encodings of a token log the same `request.client_token`
                token = self._hash_text(extract_stored_token(request.token))
            request_members |= {
                "client_id": caller.entity_id or derive_client_id(caller.policies, caller.namespace),
                "client_token": token,
            }
            request_members |= _omit_empty(client_token_accessor=accessor)
        if request.is_allowed is not None:
            granting_policies = _format_granting_policies(request)
            auth["policy_results"] = {"allowed": request.is_allowed, **_omit_empty(granting_policies=granting_policies)}
        caller_mount_part = _CallerMountPart(
            caller,
            request.identity_policies,
            request.granting_namespaces,
            mount,
            _encode(auth),
            _encode(request_members)[1:-1] + b",",
            _encode(response_members)[:-1] + b"," if response_members else b"{",
            anonymous.is_anonymous(request),
        )
        if request.is_allowed:
            if len(self._caller_mount_parts) >= CALLER_MOUNT_CACHE_SIZE:
                del self._caller_mount_parts[next(iter(self._caller_mount_parts))]
            self._caller_mount_parts[key] = caller_mount_part
        return caller_mount_part

    def _format_request(self, request: Request, headers: dict[str, Any]) -> dict[str, Any]:
        members: dict[str, Any] = {}
        if request.data:
            unhashed_keys = request.mount.config.audit_non_hmac_request_keys if request.mount else ()
            members["data"] = self._hash_data(request, request.data, unhashed_keys)
        if request.auth is None and request.token:
            members["client_token"] = self._hash_text(request.token)
        if request.wrap_ttl:
            members["wrap_ttl"] = int(request.wrap_ttl)
        if headers and (audited_headers := self._format_headers(request, headers)):
            members["headers"] = audited_headers
        return members

    def _format_headers(self, request: Request, headers: dict[str, Any]) -> dict[str, list[str]]:
        audited_headers: dict[str, list[str]] = {}
        for name, values in request.headers.items():
            setting = headers.get(name.lower())
            if setting is not None:
                value = values.encode(errors="surrogateescape").decode(errors="replace")  # may be invalid UTF-8
                is_hashed = setting.get("hmac") or _is_secret_header(name.lower())
                audited_headers.setdefault(name.lower(), []).append(self._hash_text(value) if is_hashed else value)
        return audited_headers

    # --- the response

    def _format_response(self, request: Request, response: Response | None, error: str) -> dict[str, Any]:
        if response is None:
            return {"data": {"error": self._hash_text(error)}} if error else {}
        members: dict[str, Any] = {}
        if response.data is not None:
            members["data"] = self._hash_response_data(request, response.data, response.source)
        else:
            if response.raw is not None:
                members["data"] = self._format_raw_response(response.raw)
            if name := _MEMBER_BY_SOURCE_TYPE.get(type(response.source)):
                members[name] = response.source
        if response.auth is not None:
            members["auth"] = self._format_issued_token(response.auth)
        if response.secret is not None and response.secret.lease_id:
            members["secret"] = {"lease_id": response.secret.lease_id}
        if response.warnings:
            members["warnings"] = response.warnings
        if response.wrap_info is not None:
            members["wrap_info"] = self._format_wrap_info(response.wrap_info)
        return members

    def _hash_response_data(self, request: Request, data: dict[str, Any], source: object) -> Any:
        """Hash response data for an entry. The result is cached, because hashing is slow and secrets are reread."""
        mount = request.mount
        cached = self._cached_data.get(request.path)
        if cached is not None and cached.source is source and cached.mount is mount:
            return cached.data
        if self._entry_format.elide_list_responses and request.operation in LISTS:
            data = _elide_list_keys(data)
        hashed = self._hash_data(request, data, mount.config.audit_non_hmac_response_keys if mount else ())
        if source is None or self._entry_format.log_raw:  # never cache plaintext
            return hashed
        encoded = msgspec.Raw(_encode(hashed))
        if len(encoded) <= CACHED_DATA_BYTES_MAX:
            if len(self._cached_data) >= DATA_CACHE_SIZE:
                del self._cached_data[next(iter(self._cached_data))]
            self._cached_data[request.path] = _CachedData(source, mount, encoded)
        return encoded

    def _format_raw_response(self, raw: EncodedResponse) -> dict[str, Any]:
        body = raw.body.decode("utf-8", "replace") if self._entry_format.log_raw else self.hasher.hash_text(raw.body)
        return {
            "http_content_type": raw.content_type,
            "http_raw_body": body,
            "http_status_code": raw.status,
        }

    def _format_wrap_info(self, info: WrapInfo) -> dict[str, Any]:
        members = {
            "ttl": info.ttl,
            "token": self._hash_text(info.token),
            "accessor": self._hash_accessor(info.accessor),
            "creation_time": info.creation_time,
            "creation_path": info.creation_path,
        }
        if info.wrapped_accessor:
            members["wrapped_accessor"] = self._hash_accessor(info.wrapped_accessor)
        return members

    def _format_metadata(self, metadata: dict[str, str]) -> dict[str, str]:
        """Return token metadata with `nonce` hashed, because an EC2 instance can use its nonce to log in again."""
        return {**metadata, "nonce": self._hash_text(metadata["nonce"])} if "nonce" in metadata else metadata

    def _format_issued_token(self, auth: Auth) -> dict[str, Any]:
        return {
            "display_name": auth.display_name,
            "policies": sorted({*auth.token_policies, *auth.identity_policies}),
            "token_policies": auth.token_policies,
            "token_type": auth.token_type,
            "token_ttl": auth.lease_duration,
            **_omit_empty(
                client_token=auth.client_token and self._hash_text(auth.client_token),
                accessor=auth.accessor and self._hash_accessor(auth.accessor),
                identity_policies=auth.identity_policies,
                metadata=self._format_metadata(auth.metadata),
                entity_id=auth.entity_id,
                num_uses=auth.num_uses,
                no_default_policy=auth.no_default_policy,
            ),
        }


def _format_caller(
    token: str, accessor: str, entry: TokenEntry, identity_policies: tuple[str, ...], metadata: dict[str, str]
) -> dict[str, Any]:
    return {
        "client_token": token,
        "display_name": entry.display_name,
        "policies": sorted({*entry.policies, *identity_policies}),
        "token_policies": entry.policies,
        "token_type": entry.type,
        "token_issue_time": format_micros(int(entry.creation_time) * MICROSECONDS),
        **_omit_empty(
            accessor=accessor,
            identity_policies=identity_policies,
            metadata=metadata,
            entity_id=entry.entity_id,
            remaining_uses=max(entry.num_uses, 0),
            no_default_policy=entry.no_default_policy,
            token_ttl=int(entry.creation_ttl),
        ),
    }


def _format_granting_policies(request: Request) -> list[dict[str, Any]]:
    token_namespace = (
        request.resolved_namespace if request.auth is not None and request.auth.namespace else ROOT_NAMESPACE
    )
    namespaces = request.granting_namespaces or (token_namespace,) * len(request.granting_policies)
    return [
        {"name": name, "namespace_id": namespace.id, **_omit_empty(namespace_path=namespace.path), "type": "acl"}
        for name, namespace in zip(request.granting_policies, namespaces, strict=True)
    ]


def _format_mount(mount: Mount, namespace: Namespace) -> dict[str, Any]:
    return {
        "mount_point": namespace.path + mount.path,
        "mount_type": mount.type,
        "mount_accessor": mount.accessor,
        "mount_class": "auth" if mount.is_auth else "secret",
    }


def _complete_json_object(encoded_members: bytes, extra_members: dict[str, Any]) -> bytes:
    """Append `extra_members` and the closing brace to an unfinished JSON object.

    In `encoded_members`, the opening brace is included and each member is followed by a comma.
    """
    return encoded_members + _encode(extra_members)[1:] if extra_members else encoded_members.rstrip(b",") + b"}"


def _omit_unaudited_fields(request: Request, data: dict[str, Any]) -> dict[str, Any]:
    declaration = request.declaration
    if declaration is None or not declaration.unaudited_fields:
        return data
    return {name: value for name, value in data.items() if name.lower() not in declaration.unaudited_fields}


def _omit_empty(**members: Any) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value}


def _elide_list_keys(data: dict[str, Any]) -> dict[str, Any]:
    """Replace the keys of a list response with their count."""
    return {
        name: len(value) if name in {"keys", "key_info"} and isinstance(value, list | dict) else value
        for name, value in data.items()
    }


def _is_secret_header(name: str) -> bool:
    """Return whether a lowercase header name is that of a credential, which is hashed regardless of the settings."""
    return name in _SECRET_HEADERS or name.startswith(PARAMETER_PREFIX.lower())
