"""Fetch the value of one template dependency, such as a secret or a file, from the server or from this host."""

import asyncio
import hashlib
import json
import math
from dataclasses import dataclass, field, replace
from typing import Final

import structlog

from strongroom_client.errors import NotFound, ResponseInvalid
from strongroom_client.mounts import Mount
from strongroom_client.response import Response, ResponseEnvelope, parse_envelope
from strongroom_client.session import Session
from strongroom_node.agent.runtime import Runtime
from strongroom_node.agent.schedule import Refresh, compute_certificate_renewal, compute_poll_delay, plan_refresh
from strongroom_node.agent.template import (
    Dependency,
    DependencyValue,
    FileContents,
    LocalDependency,
    PEMBundle,
    PKICertificate,
    PluginOutput,
    Secret,
    SecretList,
    SecretRead,
    SecretWrite,
    parse_secret,
)
from strongroom_node.agent.template.local import load_local

FILE_POLL_SECONDS: Final = 2.0
"""The interval at which Vault's agent checks the files that templates read."""

_NEVER_REFRESH: Final = Refresh("expire", math.inf)
_EMPTY_ENVELOPE: Final = parse_envelope({})

_log: Final = structlog.get_logger("agent.secret")


@dataclass(frozen=True, slots=True)
class FetchResult:
    """A dependency's value, and when to fetch it again."""

    value: DependencyValue = field(repr=False)
    refresh: Refresh
    envelope: ResponseEnvelope = _EMPTY_ENVELOPE
    renew_at: float | None = None
    """For a certificate, the Unix time at which to replace it. It takes precedence over `refresh`."""
    expires_with_token: bool = False
    """Whether a write created a child token or a cubbyhole entry. False for a lease, which has its own renewer."""

    def has_same_value(self, other: FetchResult) -> bool:
        """Compare the values, ignoring the request ID that differs in every response."""
        if isinstance(self.value, Secret):
            return self.envelope._replace(request_id="") == other.envelope._replace(request_id="")
        return self.value == other.value


class Fetcher:
    """Sends the request for a dependency. Methods raise ClientError or LocalError."""

    def __init__(self, runtime: Runtime, session: Session) -> None:
        self._runtime = runtime
        # Wait for a control group's approval: otherwise each retry would create another request for the approvers.
        self._session = session.with_approval(on_pending=_log_pending_request)

    async def find_api_path(self, dependency: Dependency) -> str:
        """Return the API path of a read or a listing, or "" for any other dependency."""
        if isinstance(dependency, SecretRead):
            return (await self._session.mounts.resolve(dependency.path)).to_data_path(dependency.path)
        if isinstance(dependency, SecretList):
            return (await self._session.mounts.resolve(dependency.path)).to_list_path(dependency.path)
        return ""

    async def fetch(self, dependency: Dependency, token: str, api_path: str) -> FetchResult:
        """Fetch a dependency with a token, to which any lease will belong. `api_path` is from `find_api_path`."""
        match dependency:
            case SecretRead():
                return await self._read(dependency, token, api_path)
            case SecretWrite():
                return await self._write(dependency, token)
            case SecretList():
                return await self._list(dependency, token, api_path)
            case PKICertificate():
                return await self._issue_certificate(dependency, token)
            case _:
                return await self._load_local(dependency)

    async def _read(self, read: SecretRead, token: str, path: str) -> FetchResult:
        mount = self._session.mounts.get_cached(read.path) or Mount()  # `find_api_path` has just resolved it
        try:
            return self._parse(await self._session.request("GET", path, query=dict(read.query), token=token), mount)
        except NotFound as error:
            self._session.mounts.invalidate(read.path)  # the mount may have been upgraded to KV version 2
            if error.errors:
                raise
            raise NotFound(f"no secret at {path} (status 404)", status=error.status) from error

    async def _write(self, write: SecretWrite, token: str) -> FetchResult:
        mount = await self._session.mounts.resolve(write.path)
        path, data = mount.to_data_path(write.path), dict(write.data)
        body = {"data": data} if mount.is_versioned(path) else data
        fetch_result = self._parse(await self._session.request("PUT", path, body, token=token), mount)
        # Repeating a KV write would only add versions, and overwrite what others wrote since.
        if mount.type in ("kv", "generic"):
            return replace(fetch_result, refresh=_NEVER_REFRESH)
        auth = fetch_result.envelope.auth or {}
        return replace(
            fetch_result, expires_with_token=mount.type == "cubbyhole" or (bool(auth) and not auth.get("orphan"))
        )

    async def _list(self, listing: SecretList, token: str, path: str) -> FetchResult:
        try:
            keys = (await self._session.request("GET", path, query={"list": "true"}, token=token)).data().get("keys")
        except NotFound as error:
            if error.errors:  # the mount is missing, which must not render as an empty list
                self._session.mounts.invalidate(listing.path)
                raise
            keys = None
        return FetchResult(sorted(map(str, keys)) if isinstance(keys, list) else [], self._build_poll_refresh())

    async def load_saved_certificate(self, dependency: Dependency) -> FetchResult | None:
        """Return the certificate that an earlier run obtained for the same request, unless it is due for renewal."""
        if not isinstance(dependency, PKICertificate):
            return None
        from strongroom_node.agent.certificate_record import CertificateNotReusable, restore_certificate  # noqa: PLC0415

        clock = self._runtime.clock
        try:
            bundle = await asyncio.to_thread(restore_certificate, dependency, self._hash_request(dependency))
        except CertificateNotReusable as error:
            reason = str(error)
        else:
            renew_at = compute_certificate_renewal(bundle.not_before, bundle.not_after, clock.random())
            if renew_at > clock.time():
                return FetchResult(bundle, _NEVER_REFRESH, renew_at=renew_at)
            reason = "it is due for renewal"
        if reason:
            _log.info("issuing a new certificate", secret=str(dependency), reason=reason)
        return None

    def _hash_request(self, request: PKICertificate) -> str:
        settings = self._session.settings
        description = json.dumps([settings.address, settings.namespace, request.path, request.data_without_passwords])
        return hashlib.sha256(description.encode()).hexdigest()

    async def _request_pem(self, request: PKICertificate, token: str) -> PEMBundle:
        from strongroom_node.agent.template.certificates import parse_secret_bundle  # noqa: PLC0415

        response = await self._session.request("PUT", request.path, request.build_body(), token=token)
        bundle = replace(parse_secret_bundle(_parse_secret(response)), request_digest=self._hash_request(request))
        if not bundle.certificate and not bundle.ca:
            raise ResponseInvalid("the response contains no certificate in PEM format")
        return bundle

    async def _request_keystore(self, request: PKICertificate, token: str) -> PEMBundle:
        from strongroom_node.agent import keystores  # noqa: PLC0415 - most agents never need it

        options = keystores.parse_options(request)  # first, or each retry would issue a certificate
        for warning in options.warnings:
            _log.warning("keystore may be unreadable", reason=warning)
        bundle = await self._request_pem(request, token)
        return await asyncio.to_thread(keystores.add_keystore, bundle, options, self._runtime.clock.time())

    async def _issue_certificate(self, request: PKICertificate, token: str) -> FetchResult:
        bundle = await (self._request_keystore if request.has_keystore else self._request_pem)(request, token)
        clock = self._runtime.clock
        if bundle.not_after <= clock.time():  # no leaf certificate, or a wrong clock: do not issue in a loop
            return FetchResult(bundle, self._build_poll_refresh())
        # Count from now: `not_before` is backdated, and would make a short-lived certificate due for renewal at once.
        renew_at = compute_certificate_renewal(clock.time(), bundle.not_after, clock.random())
        return FetchResult(bundle, _NEVER_REFRESH, renew_at=renew_at)

    async def _load_local(self, dependency: LocalDependency) -> FetchResult:
        value = await asyncio.to_thread(load_local, dependency)
        if isinstance(dependency, FileContents):
            return FetchResult(value, Refresh("poll", FILE_POLL_SECONDS))
        return FetchResult(
            value, _NEVER_REFRESH if isinstance(dependency, PluginOutput) else self._build_poll_refresh()
        )

    def _parse(self, response: Response, mount: Mount) -> FetchResult:
        envelope, clock = parse_envelope(response.json()), self._runtime.clock
        refresh = plan_refresh(envelope, self._runtime.config.template_config, clock.time(), clock.random())
        secret = replace(_parse_secret(response), is_kv=mount.type in ("kv", "generic", "cubbyhole"))
        return FetchResult(secret, refresh, envelope)

    def _build_poll_refresh(self) -> Refresh:
        interval = self._runtime.config.template_config.static_secret_render_interval
        return Refresh("poll", compute_poll_delay(interval, self._runtime.clock.random()))


def _log_pending_request(accessor: str) -> None:
    _log.warning("waiting for control group approval", accessor=accessor)


def _parse_secret(response: Response) -> Secret:
    try:
        return parse_secret(response.body)
    except ValueError:
        raise ResponseInvalid("the response is not a secret") from None
