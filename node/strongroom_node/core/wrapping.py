"""Response wrapping: a response is stored and replaced by a single-use token.

The wrapping token's cubbyhole holds `response`, the encoded envelope, and `wrapinfo`, the metadata that a lookup
returns. Both are deleted with the token, which has one use and only the policy `response-wrapping`. Older clients read
`cubbyhole/response` with the wrapping token instead of unwrapping, which also works. The token of a request that waits
for approval has the policy `control-group` and no `response`; see `approvals/`.

A share link has `shared-response` instead of `response`. Only unwrapping returns it, so every opening is audited with
the secret's path.
"""

import base64
import hmac
from collections.abc import Callable
from typing import Final

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature, encode_dss_signature
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_der_private_key,
)

from strongroom_node.core.shares import OPEN_SHARES_MAX, Share, ShareIndex
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal.envelope import build_envelope_dict
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, WrapInfo
from strongroom_node.sdk.system import ShareSource
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.creation import CREATORS_MAX
from strongroom_node.tokens.policies import CONTROL_GROUP_POLICY, RESPONSE_WRAPPING_POLICY
from strongroom_node.tokens.record import LAST_USE
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.vault_tokens import extract_stored_token
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

INVALID_TOKEN: Final = "wrapping token is not valid or does not exist"
NO_WRAP_INFO_MESSAGE: Final = "no information found; wrapping token may be from a previous Vault version"
NO_ADDRESS_WARNING: Final = (
    "No redirect address set in Vault so none could be encoded in the token. You may need to supply Vault's API "
    "address when unwrapping the token."
)

WRAP_PATH: Final = "sys/wrapping/wrap"
SIGNING_KEY_PATH: Final = "wrapping-key"
_COORDINATE_BYTES: Final = 66
_JWT_HEADER: Final = base64.urlsafe_b64encode(b'{"alg":"ES512","typ":"JWT"}').rstrip(b"=").decode()
_JWT_CHARACTERS_MAX: Final = 4096
_CLOCK_SKEW_SECONDS: Final = 5

_Creators = tuple[tuple[str, str], ...]


class WrapRecord(msgspec.Struct, frozen=True):
    """The metadata that a lookup returns and a rewrap needs. The time is in Unix seconds, the TTL in seconds."""

    creation_time: float
    creation_ttl: float
    creation_path: str
    wrapped_accessor: str = ""
    share: Share | None = None


class _StoredResponse(msgspec.Struct, frozen=True):
    """The object at `cubbyhole/response`."""

    response: str


_RECORD_DECODER = msgspec.json.Decoder(WrapRecord)
_STORED_RESPONSE_DECODER = msgspec.json.Decoder(_StoredResponse)


def decode_record(packed: bytes) -> WrapRecord:
    """Decode a stored `WrapRecord`."""
    return _RECORD_DECODER.decode(packed)


class ResponseWrapper:
    """Wraps and unwraps responses. `api_address` returns the address for tokens in JWT format, and may return "".

    On a path that declares `takes_wrapping_token`, the wrapping token is validated before authentication. Even an
    unauthenticated caller therefore gets the error for an invalid wrapping token.
    """

    def __init__(
        self,
        scope: Scope,
        tokens: TokenStore,
        now: Callable[[], float],
        api_address: Callable[[], str],
        key_view: StorageView,
        find_namespace_wrapper: Callable[[str], ResponseWrapper | None],
    ) -> None:
        """Create one namespace's wrapper.

        `key_view` holds the JWT signing key, which all namespaces share so that a rekey replaces it.
        `find_namespace_wrapper` returns the wrapper of a token's namespace, or None for a token of this namespace. A
        wrapping token is its holder's credential, so it can be unwrapped from any namespace.
        """
        self._find_namespace_wrapper = find_namespace_wrapper
        self._tokens = tokens
        self._now = now
        self._api_address = api_address
        self._cubbyholes = scope.view("cubbyhole/")
        self._shares = ShareIndex(scope.view("shares/"))
        self._key_view = key_view

    def build_rekey_records(self) -> dict[str, None]:
        """Return the records to delete when the root key changes. A new signing key is generated for the next JWT."""
        return {self._key_view.prefix + SIGNING_KEY_PATH: None}

    # --- before a request is authenticated

    def require_wrapping_token(self, request: Request) -> None:
        """Raise BadRequest unless a request refers to a valid wrapping token.

        The token comes from the body, or else is the request's own. A JWT is replaced in place by the token inside it.
        """
        if "token" in request.data:
            token = request.data["token"]
            if not isinstance(token, str):
                raise BadRequest("error validating wrapping token: could not decode token in request body")
            if not token:
                raise BadRequest("error validating wrapping token: empty token in request body")
            inner_token = self.extract_token(token)
            request.data["token"] = inner_token
        else:
            inner_token = request.token = self.extract_token(request.token)
        if (self._find_namespace_wrapper(inner_token) or self)._lookup_wrapping_entry(inner_token) is None:  # noqa: SLF001
            raise BadRequest(INVALID_TOKEN)

    def _lookup_wrapping_entry(self, token: str) -> TokenEntry | None:
        entry = self._tokens.lookup(token) if token else None
        return (
            entry
            if entry is not None and entry.policies in ((RESPONSE_WRAPPING_POLICY,), (CONTROL_GROUP_POLICY,))
            else None
        )

    # --- wrapping

    async def wrap(self, request: Request, response: Response) -> WrapInfo:
        """Store a response and return its wrapping token. The TTL is `request.wrap_ttl`, or else the response's.

        May add a warning to the response, for the caller of the wrapped request.
        """
        body = msgspec.json.encode(build_envelope_dict(request.id, response))
        now = self._now()
        ttl = request.wrap_ttl or response.wrap_ttl
        accessor = response.auth.accessor if response.auth is not None else response.accessor
        record = WrapRecord(now, ttl, request.path, accessor)
        is_jwt = request.wrap_format == "jwt" and request.path != WRAP_PATH
        key = await self._ensure_signing_key() if is_jwt else None
        with self._tokens.view.transaction() as tx:
            info, entry = self._store_response(tx, record, body, self._list_owners(request, response))
        await tx.commit()
        if key is not None:
            info.token = self._sign_jwt(key, info.token, entry, accessor)
            if not self._api_address():
                response.warn(NO_ADDRESS_WARNING)
        return info

    def _list_owners(self, request: Request, response: Response | None = None) -> _Creators:
        """Return the entities whose offboarding withdraws a new wrapping token: the caller's, and that of a login.

        The wrapping token has no parent, and may outlive the caller's token, so it must record them itself.
        """
        owners = () if request.auth is None else self._tokens.list_owners(request.auth)
        if response is None or response.auth is None or not response.auth.entity_id:
            return owners
        is_login = response.login is not None or request.auth is None  # the second step with MFA has no `login`
        return (
            (*owners, (request.resolved_namespace.token_namespace_id, response.auth.entity_id)) if is_login else owners
        )

    def _store_response(
        self, tx: Transaction, record: WrapRecord, body: bytes, creators: _Creators = ()
    ) -> tuple[WrapInfo, TokenEntry]:
        info, entry = self.create_token_in_transaction(tx, record, RESPONSE_WRAPPING_POLICY, creators)
        tx.for_view(self._cubbyholes).put(
            _locate_response(entry, record), msgspec.json.encode(_StoredResponse(body.decode()))
        )
        if record.share is not None:
            self._shares.add(tx, record.share.sender, entry)
        return info, entry

    def create_token_in_transaction(
        self, tx: Transaction, record: WrapRecord, policy: str, creators: _Creators = ()
    ) -> tuple[WrapInfo, TokenEntry]:
        """Create a wrapping token without contents. A control group's token has no use limit."""
        draft = TokenEntry(
            key="",
            policies=(policy,),
            path=record.creation_path.rstrip("/"),
            num_uses=1 if policy == RESPONSE_WRAPPING_POLICY else 0,
            creation_time=self._now(),
            creation_ttl=record.creation_ttl,
            explicit_max_ttl=record.creation_ttl,
            creators=creators,
        )
        token, entry = self._tokens.create_in_transaction(tx, draft)
        tx.for_view(self._cubbyholes).put(f"{entry.key}/wrapinfo", msgspec.json.encode(record))
        return _build_wrap_info(token, entry, record), entry

    # --- share links

    async def create_share(self, request: Request, response: Response, share: Share, ttl: float) -> WrapInfo:
        """Store a link's response, and return its token. Raises BadRequest if the sender has too many open links."""
        body = msgspec.json.encode(build_envelope_dict(request.id, response))
        with self._tokens.view.transaction() as tx:
            keys = self._shares.list_token_keys(share.sender)
            closed_keys = [key for key in keys if self._tokens.lookup_key(key) is None]
            if len(keys) - len(closed_keys) >= OPEN_SHARES_MAX:
                raise BadRequest(f"you have {OPEN_SHARES_MAX} open links: withdraw one, or wait until one expires")
            for key in closed_keys:
                self._shares.remove(tx, share.sender, key)
            # The holder can look up the creation path, so it must not be the secret's.
            record = WrapRecord(share.shared_at, ttl, WRAP_PATH, share=share)
            info, _ = self._store_response(tx, record, body, self._list_owners(request))
        await tx.commit()
        return info

    def list_shares(self, sender: str) -> list[tuple[TokenEntry, Share]]:
        """Return a sender's links that can still be opened, oldest first."""
        entries = filter(None, map(self._tokens.lookup_key, self._shares.list_token_keys(sender)))
        shares = [(entry, share) for entry in entries if (share := self.find_share(entry)) is not None]
        return sorted(shares, key=lambda pair: pair[1].shared_at)

    def find_share(self, entry: TokenEntry) -> Share | None:
        """Return the origin of a link's token, or None for any other token."""
        record = self._cubbyholes.get_cached(f"{entry.key}/wrapinfo", decode_record)
        return None if record is None else record.share

    async def withdraw_share(self, sender: str, accessor: str) -> Share:
        """Revoke one of a sender's open links. Raises BadRequest, with the same message for another sender's link."""
        with self._tokens.view.transaction() as tx:
            link = next((pair for pair in self.list_shares(sender) if pair[0].accessor == accessor), None)
            if link is None or not self._tokens.is_usable(tx, link[0].key):
                raise BadRequest("you have no open link with this accessor: it may have been opened, or have expired")
            entry, share = link
            self._tokens.remove_in_transaction(tx, entry.key)
        await tx.commit()
        return share

    async def withdraw_mount_shares(self, accessor: str, is_erased: Callable[[ShareSource], bool]) -> None:
        """Revoke the links to a mount's erased secrets, which may have been in another mount when they were shared."""
        async for key in iter_time_sliced(self._shares.iter_token_keys()):
            record = self._cubbyholes.get_cached(f"{key}/wrapinfo", decode_record)
            share = None if record is None else record.share
            if share is not None and is_erased(share.build_source(accessor)):
                await self._tokens.revoke(key)

    # --- unwrapping

    async def unwrap(self, request: Request, token: str) -> tuple[bytes, Share | None]:
        """Return the encoded envelope that was wrapped, empty if it had no content, and the origin of a share link.

        If `token` is empty or the request's own, the request has already consumed it. Any other token is deleted in the
        transaction that reads the response, so exactly one of two concurrent callers succeeds. Raises BadRequest.
        """
        own_entry = self._get_callers_wrapping_entry(request, token)
        if own_entry is not None:
            stored_response = self._cubbyholes.get(f"{own_entry.key}/response")
            if stored_response is not None:
                return _STORED_RESPONSE_DECODER.decode(stored_response).response.encode(), None
            record, body = _load_response(self._cubbyholes, own_entry)
            return body, record.share
        if (other_wrapper := self._find_namespace_wrapper(token)) is not None:
            return await other_wrapper.unwrap(request, token)
        with self._tokens.view.transaction() as tx:
            record, body = self._consume_token(tx, token)
        await tx.commit()
        return body, record.share

    async def rewrap(self, token: str, new_owners: _Creators = ()) -> Response:
        """Replace a wrapping token with a new one that has the same TTL and creation path. Raises BadRequest.

        An offboarding of one of `new_owners` withdraws it, like that of an earlier owner.
        """
        if (other_wrapper := self._find_namespace_wrapper(token)) is not None:
            return await other_wrapper.rewrap(token, new_owners)
        with self._tokens.view.transaction() as tx:
            entry = self._lookup_wrapping_entry(self.extract_token(token))
            record, body = self._consume_token(tx, token)
            renewed_record = msgspec.structs.replace(record, creation_time=self._now())
            owners = () if entry is None else entry.creators[: CREATORS_MAX + 1]  # as many as one token can have
            info, _ = self._store_response(tx, renewed_record, body, tuple(dict.fromkeys((*owners, *new_owners))))
        await tx.commit()
        return Response(wrap_info=info, source=record.share and record.share.build_event("rewrap-share"))

    def lookup(self, token: str) -> WrapRecord:
        """Return a wrapping token's creation time, path and TTL, without consuming it. Raises BadRequest.

        Clients check the path to detect a substituted token. Any tenant can mount an engine at the same path. If the
        token is from a descendant or sibling namespace, its path is therefore prefixed with that namespace's path.
        """
        if (other_wrapper := self._find_namespace_wrapper(token)) is not None:
            other_record = other_wrapper.lookup(token)
            prefix = self._tokens.namespace.build_relative_path(other_wrapper._tokens.namespace)  # noqa: SLF001
            return msgspec.structs.replace(other_record, creation_path=prefix + other_record.creation_path)
        entry = self._lookup_wrapping_entry(self.extract_token(token))
        if entry is None:
            raise BadRequest(INVALID_TOKEN)
        record = self._cubbyholes.get_cached(f"{entry.key}/wrapinfo", decode_record)
        if record is None:
            raise BadRequest(NO_WRAP_INFO_MESSAGE)
        return record

    def _get_callers_wrapping_entry(self, request: Request, token: str) -> TokenEntry | None:
        """Return the request's own token entry if that is the wrapping token to unwrap."""
        auth = request.auth
        if auth is None or auth.policies != (RESPONSE_WRAPPING_POLICY,) or auth.num_uses != LAST_USE:
            return None
        stored_tokens = [extract_stored_token(value).encode() for value in (token, request.token)]
        is_same = not token or hmac.compare_digest(*stored_tokens)
        return auth if is_same else None

    def _consume_token(self, tx: Transaction, token: str) -> tuple[WrapRecord, bytes]:
        """Read the wrapped response and delete its token."""
        entry = self._lookup_wrapping_entry(self.extract_token(token))
        if entry is None or not self._tokens.is_usable(tx, entry.key):
            raise BadRequest(INVALID_TOKEN)
        if entry.policies != (RESPONSE_WRAPPING_POLICY,):
            raise BadRequest("the token of a request that needs approval cannot be rewrapped")
        record, body = _load_response(tx.for_view(self._cubbyholes), entry)
        self._tokens.remove_in_transaction(tx, entry.key)
        return record, body

    # --- JWT format

    async def get_public_key(self) -> tuple[int, int]:
        """Return the P-521 coordinates of the public key for wrapping tokens in JWT format."""
        numbers = (await self._ensure_signing_key()).public_key().public_numbers()
        return numbers.x, numbers.y

    async def _ensure_signing_key(self) -> ec.EllipticCurvePrivateKey:
        """Return the cluster's JWT signing key, generating it on first use."""
        stored_key = self._key_view.get_cached(SIGNING_KEY_PATH, decode_key)
        if stored_key is not None:
            return stored_key
        new_key = ec.generate_private_key(ec.SECP521R1())
        with self._key_view.transaction() as tx:
            packed = tx.get(SIGNING_KEY_PATH)
            if packed is None:
                packed = encode_key(new_key)
                tx.put(SIGNING_KEY_PATH, packed)
        await tx.commit()
        return decode_key(packed)

    def _sign_jwt(self, key: ec.EllipticCurvePrivateKey, token: str, entry: TokenEntry, accessor: str) -> str:
        issued_at = int(entry.creation_time)
        claims = {
            "accessor": accessor or entry.accessor,
            "addr": self._api_address(),
            "exp": int(entry.expire_time),
            "iat": issued_at,
            "jti": token,
            "nbf": issued_at - _CLOCK_SKEW_SECONDS,
            "type": "wrapping",
        }
        message = f"{_JWT_HEADER}.{_encode_base64url(msgspec.json.encode(claims))}"
        r, s = decode_dss_signature(key.sign(message.encode(), ec.ECDSA(hashes.SHA512())))
        size = _COORDINATE_BYTES
        return f"{message}.{_encode_base64url(r.to_bytes(size, 'big') + s.to_bytes(size, 'big'))}"

    def extract_token(self, token: str) -> str:
        """Return the token inside a JWT that this cluster signed, and any other input unchanged."""
        if token.count(".") != 2 or len(token) > _JWT_CHARACTERS_MAX:
            return token
        key = self._key_view.get_cached(SIGNING_KEY_PATH, decode_key)
        if key is None:
            return token
        message, _, signature = token.rpartition(".")
        header, _, body = message.partition(".")
        try:
            raw_signature = _decode_base64url(signature)
            # The claims are decoded only after the signature is verified.
            if len(raw_signature) != 2 * _COORDINATE_BYTES or header != _JWT_HEADER:
                return token
            r = int.from_bytes(raw_signature[:_COORDINATE_BYTES], "big")
            s = int.from_bytes(raw_signature[_COORDINATE_BYTES:], "big")
            key.public_key().verify(encode_dss_signature(r, s), message.encode(), ec.ECDSA(hashes.SHA512()))
            claims = msgspec.json.decode(_decode_base64url(body), type=dict)
        except (*JSON_ERRORS, ValueError, InvalidSignature):
            return token
        return str(claims["jti"]) if claims.get("type") == "wrapping" and isinstance(claims.get("jti"), str) else token


def _locate_response(entry: TokenEntry, record: WrapRecord) -> str:
    return f"{entry.key}/response" if record.share is None else f"{entry.key}/shared-response"


def _load_response(cubbyholes: StorageView | Transaction, entry: TokenEntry) -> tuple[WrapRecord, bytes]:
    """Return a wrapping token's record and encoded response. Raises BadRequest."""
    record = cubbyholes.get_cached(f"{entry.key}/wrapinfo", decode_record)
    stored_response = None if record is None else cubbyholes.get(_locate_response(entry, record))
    if record is None or stored_response is None:
        raise BadRequest(NO_WRAP_INFO_MESSAGE)
    return record, _STORED_RESPONSE_DECODER.decode(stored_response).response.encode()


def encode_key(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Encode the signing key for storage."""
    return key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())


def decode_key(packed: bytes) -> ec.EllipticCurvePrivateKey:
    """Decode the signing key from its stored PKCS #8 form."""
    key = load_der_private_key(packed, None)
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise TypeError("the wrapping token signing key is not an ECDSA key")
    return key


def _build_wrap_info(token: str, entry: TokenEntry, record: WrapRecord) -> WrapInfo:
    return WrapInfo(
        token=token,
        accessor=entry.accessor,
        ttl=int(record.creation_ttl),
        creation_time=format_rfc3339(record.creation_time),
        creation_path=record.creation_path,
        wrapped_accessor=record.wrapped_accessor,
    )


def _encode_base64url(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()


def _decode_base64url(text: str) -> bytes:
    return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
