"""The requests of an ACME client. Each method performs one step of the protocol and stores nothing.

Only a rejected nonce (RFC 8555, section 6.5) or `replaces` is retried here. The caller decides about every other retry,
because only it can count the attempts across restarts. Every method raises ACMEError.
"""

import asyncio
import re
import ssl
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus
from ipaddress import ip_address
from typing import Final, NamedTuple
from urllib.parse import urlsplit

import msgspec

from strongroom_client.common.urls import is_https
from strongroom_node.sdk import web
from strongroom_node.sdk.acme.errors import ACMERejected, ACMEUnavailable, build_error, read_date, read_retry_after
from strongroom_node.sdk.acme.keys import AccountKey, ExternalAccountBinding
from strongroom_node.sdk.acme.resources import (
    URL_CHARACTERS_MAX,
    ACMEAccount,
    ACMEAuthorization,
    ACMEOrder,
    Directory,
    RenewalInfo,
)
from strongroom_node.sdk.parsing.encoding import encode_base64url
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

NONCE_ATTEMPTS_MAX: Final = 10
"""Attempts of a request whose nonce is rejected. A CA that rejects 30 % of them fails one request in 170,000."""
RESPONSE_BYTES_MAX: Final = 128 << 10
"""Limit on a response. The largest is a chain whose certificate has 100 long names: about 40 KiB."""
FINALIZE_TIMEOUT_SECONDS: Final = 60.0
"""A CA may sign and log the certificate before it responds."""
POLL_DELAY_SECONDS_MAX: Final = 60.0
"""Limit on `Retry-After` in a successful response. ZeroSSL sends a day, and then finishes within minutes."""

_NONCES_MAX: Final = 16
_NONCE: Final = re.compile(r"[A-Za-z0-9_=-]{1,512}")
_HEADERS: Final = {"User-Agent": "Strongroom"}  # required by RFC 8555, section 6.1
_BAD_NONCE_TYPE: Final = b"urn:ietf:params:acme:error:badNonce"


class Polled[T](NamedTuple):
    """A resource, and the seconds for which the CA asks us not to poll it again (0 if it does not say)."""

    resource: T
    retry_after_seconds: float


def check_directory_url(url: str) -> None:
    """Raise ValueError unless a URL uses HTTPS, as ACME demands, or names a test CA on loopback."""
    web.parse_base_url(url.partition("?")[0])
    host = urlsplit(url).hostname or ""
    try:
        is_loopback = ip_address(host).is_loopback
    except ValueError:
        is_loopback = host == "localhost"
    if not is_https(url) and not is_loopback:
        raise ValueError("not an HTTPS URL")


class ACMEClient:
    """The client of one account at one CA. It caches the directory and nonces, and may be used concurrently."""

    def __init__(
        self,
        directory_url: str,
        key: AccountKey,
        *,
        account_url: str = "",
        tls: ssl.SSLContext | None = None,
        web_client: web.WebClient | None = None,
    ) -> None:
        """Create a client. Without `account_url`, call `register` or `find_account` first."""
        self.key = key
        self.account_url = account_url
        self.directory_time: float | None = None
        """The CA's clock in Unix seconds when it last returned its directory, if it sent a date."""
        self._directory_url = directory_url
        self._tls = tls
        self._web_client = web_client or web.WebClient(is_pooled=False)
        self._directory: Directory | None = None
        self._nonces: deque[str] = deque(maxlen=_NONCES_MAX)

    async def load_directory(self) -> Directory:
        """Fetch the CA's endpoints again. Call it before counting an attempt, so that an outage uses up none."""
        action = "return its directory"
        response = await self._send("GET", self._directory_url, action)
        if response.status != HTTPStatus.OK:
            raise ACMEUnavailable(build_error(response, action).messages[0], read_retry_after(response.headers))
        self._directory = _decode(response, Directory, action)
        self.directory_time = read_date(response.headers)
        return self._directory

    async def register(self, emails: Sequence[str], binding: ExternalAccountBinding | None = None) -> ACMEAccount:
        """Agree to the CA's terms and create the key's account, or find the existing one. Sets `account_url`."""
        url = (await self._get_directory()).new_account
        payload: dict[str, object] = {"termsOfServiceAgreed": True}
        if emails:
            payload["contact"] = [f"mailto:{email}" for email in emails]
        if binding is not None:
            payload["externalAccountBinding"] = binding.sign(self.key, url)
        return await self._request_account(url, payload, "create the account")

    async def find_account(self) -> ACMEAccount | None:
        """Return the key's account and set `account_url`, or return None if the CA has none."""
        url = (await self._get_directory()).new_account
        try:
            return await self._request_account(url, {"onlyReturnExisting": True}, "find the account")
        except ACMERejected as error:
            if error.code != "accountDoesNotExist":
                raise
        return None

    async def update_contacts(self, emails: Sequence[str]) -> None:
        """Replace the account's email addresses."""
        await self._post(self.account_url, {"contact": [f"mailto:{email}" for email in emails]}, "update the account")

    async def change_key(self, new_key: AccountKey) -> None:
        """Replace the account's key at the CA (RFC 8555, section 7.3.5). This client keeps the old one."""
        url = _require_endpoint((await self._get_directory()).key_change, "changing an account's key")
        payload = {"account": self.account_url, "oldKey": self.key.jwk}
        inner_jws = await asyncio.to_thread(new_key.sign, {"jwk": new_key.jwk, "url": url}, payload)
        await self._post(url, inner_jws, "change the account's key")

    async def deactivate_account(self) -> None:
        """Deactivate the account for good. Its certificates stay valid."""
        await self._post(self.account_url, {"status": "deactivated"}, "deactivate the account")

    async def create_order(self, names: Sequence[str], *, replaces: str = "") -> tuple[str, ACMEOrder]:
        """Order a certificate for DNS names, and return the order's URL and state.

        This counts against the CA's rate limits. The CA may return the account's unfinished order for the same names.
        `replaces` is the ID of the certificate that is renewed (RFC 9773, section 5).
        """
        action = "create the order"
        directory = await self._get_directory()
        payload: dict[str, object] = {"identifiers": [{"type": "dns", "value": name} for name in names]}
        response = None
        if replaces and directory.renewal_info:
            with suppress(ACMERejected):  # an abandoned order has replaced it already, or it is another account's
                response = await self._post(directory.new_order, {**payload, "replaces": replaces}, action)
        response = response or await self._post(directory.new_order, payload, action)
        return _read_location(response, action), _decode(response, ACMEOrder, action)

    async def fetch_renewal_info(self, certificate_id: str) -> Polled[RenewalInfo] | None:
        """Fetch a certificate's renewal information, or return None if the CA offers none. This needs no account."""
        action = "return renewal information"
        if not (url := (await self._get_directory()).renewal_info):
            return None
        response = await self._send("GET", f"{url.rstrip('/')}/{certificate_id}", action)
        if response.status != HTTPStatus.OK:
            self._directory = None
            raise build_error(response, action)
        return Polled(_decode(response, RenewalInfo, action), read_retry_after(response.headers))

    async def fetch_order(self, url: str) -> Polled[ACMEOrder]:
        """Fetch an order's state."""
        return await self._request_resource(url, None, ACMEOrder, "return the order")

    async def fetch_authorization(self, url: str) -> Polled[ACMEAuthorization]:
        """Fetch an authorization. The caller must check that it has ordered the name."""
        return await self._request_resource(url, None, ACMEAuthorization, "return an authorization")

    async def start_validation(self, challenge_url: str) -> None:
        """Tell the CA that a pending challenge is fulfilled. A failed validation counts against its rate limits."""
        try:
            await self._post(challenge_url, {}, "validate a challenge")
        except ACMERejected as error:
            if error.code != "conflict":  # Let's Encrypt is already validating it, and still reports it as pending
                raise

    async def finalize_order(self, finalize_url: str, csr: bytes) -> Polled[ACMEOrder]:
        """Send the CSR, in DER, of an order that is ready."""
        payload = {"csr": encode_base64url(csr)}
        return await self._request_resource(
            finalize_url, payload, ACMEOrder, "issue the certificate", FINALIZE_TIMEOUT_SECONDS
        )

    async def download_chain(self, certificate_url: str) -> bytes:
        """Download a certificate with its chain, for `parse_chain`."""
        return (await self._post(certificate_url, None, "return the certificate")).body

    async def revoke(self, certificate: bytes, reason: int) -> None:
        """Revoke a certificate, in DER, with a CRL reason code. A certificate that is already revoked is no error."""
        url = _require_endpoint((await self._get_directory()).revoke_cert, "revocation")
        try:
            await self._post(
                url, {"certificate": encode_base64url(certificate), "reason": reason}, "revoke the certificate"
            )
        except ACMERejected as error:
            if error.code != "alreadyRevoked":
                raise

    async def _get_directory(self) -> Directory:
        return self._directory or await self.load_directory()

    async def _request_account(self, url: str, payload: object, action: str) -> ACMEAccount:
        response = await self._post(url, payload, action, has_jwk=True)
        account = _decode(response, ACMEAccount, action)
        if account.status != "valid":
            raise ACMERejected(f"the account of this key is {account.status}", "unauthorized")
        self.account_url = _read_location(response, action)
        return account

    async def _request_resource[T](
        self,
        url: str,
        payload: object,
        kind: type[T],
        action: str,
        timeout_seconds: float = web.RESPONSE_TIMEOUT_SECONDS,
    ) -> Polled[T]:
        response = await self._post(url, payload, action, timeout_seconds=timeout_seconds)
        return Polled(_decode(response, kind, action), min(read_retry_after(response.headers), POLL_DELAY_SECONDS_MAX))

    async def _post(
        self,
        url: str,
        payload: object,
        action: str,
        *,
        has_jwk: bool = False,
        timeout_seconds: float = web.RESPONSE_TIMEOUT_SECONDS,
    ) -> web.WebResponse:
        """Send a signed request, and return its successful response."""
        identity = {"jwk": self.key.jwk} if has_jwk else {"kid": self.account_url}
        for _ in range(NONCE_ATTEMPTS_MAX):
            header = {**identity, "nonce": await self._take_nonce(), "url": url}
            body = msgspec.json.encode(await asyncio.to_thread(self.key.sign, header, payload))
            response = await self._send("POST", url, action, body, timeout_seconds)
            if response.status in {HTTPStatus.OK, HTTPStatus.CREATED}:
                return response
            if _BAD_NONCE_TYPE not in response.body:
                break
        self._directory = None  # the CA may have moved an endpoint
        raise build_error(response, action)

    async def _take_nonce(self) -> str:
        """Return the newest unused nonce, which after `badNonce` is the one that came with the error."""
        if not self._nonces:
            action = "return a nonce"
            response = await self._send("HEAD", (await self._get_directory()).new_nonce, action)
            if not self._nonces:
                self._directory = None
                message = f"the CA failed to {action}: status {response.status}"
                raise ACMEUnavailable(message, read_retry_after(response.headers))
        return self._nonces.pop()

    async def _send(
        self,
        method: str,
        url: str,
        action: str,
        body: bytes | None = None,
        timeout_seconds: float = web.RESPONSE_TIMEOUT_SECONDS,
    ) -> web.WebResponse:
        try:
            response = await self._web_client.send_request(
                method,
                url,
                named_by=self._directory_url,
                headers=_HEADERS if body is None else {**_HEADERS, "Content-Type": "application/jose+json"},
                body=body,
                tls=self._tls,
                timeout_seconds=timeout_seconds,
                bytes_max=RESPONSE_BYTES_MAX,
            )
        except web.WebRequestFailed as error:
            self._directory = None
            raise ACMEUnavailable(f"the CA failed to {action}: {error}") from None
        if _NONCE.fullmatch(nonce := response.headers.get("replay-nonce", "")):
            self._nonces.append(nonce)
        return response


def _decode[T](response: web.WebResponse, kind: type[T], action: str) -> T:
    try:
        return msgspec.json.decode(response.body, type=kind)
    except JSON_ERRORS:
        raise ACMEUnavailable(f"the CA failed to {action}: the response does not follow RFC 8555") from None


def _read_location(response: web.WebResponse, action: str) -> str:
    location = response.headers.get("location", "")
    if not re.fullmatch(rf"[!-~]{{1,{URL_CHARACTERS_MAX}}}", location):
        raise ACMEUnavailable(f"the CA failed to {action}: the response has no valid Location header")
    return location


def _require_endpoint(url: str, feature: str) -> str:
    if not url:
        raise ACMERejected(f"the CA does not support {feature}")
    return url
