"""The async client for applications: read, write, lease and watch secrets, and encrypt values."""

import asyncio
import contextlib
import os
from collections.abc import AsyncGenerator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Self

from strongroom_client.auth.inline import InlineLogin
from strongroom_client.auth.method import LoginMethod
from strongroom_client.auth.methods import token
from strongroom_client.common.clock import Clock
from strongroom_client.environment import get_variable
from strongroom_client.errors import (
    ClientError,
    ContentInvalid,
    NotFound,
    OutcomeUnknown,
    RequestRejected,
    SettingsInvalid,
)
from strongroom_client.json_text import read_json
from strongroom_client.lease import Lease, hold_lease
from strongroom_client.request import encode_json
from strongroom_client.response import Response, parse_envelope
from strongroom_client.retry_delays import compute_backoff_delay
from strongroom_client.secret import Secret
from strongroom_client.session import Session
from strongroom_client.settings import Settings, settings_from_environment
from strongroom_client.token_renewer import TokenRenewer, log_error
from strongroom_client.transit.api import TransitAPI
from strongroom_client.transit.transit import Transit, create_key_cache
from strongroom_client.watcher import POLL_SECONDS_DEFAULT, Watcher

if TYPE_CHECKING:
    from strongroom_client.transit.key_cache import KeyCache

RETRIES_DEFAULT: Final = 6
"""Default number of retries per request. Their delays add up to 8 to 16 seconds, which outlasts a failover."""

Keys = list[str]


class Client(Session):
    """A client for Strongroom, Vault or OpenBao. Use it with `async with`, which logs in and starts the renewals.

    `address` is one address, several nodes of a cluster, or complete Settings. Without Settings, whatever is not
    passed comes from Vault's environment variables, including `VAULT_TOKEN` if there is no `login`. `poll_seconds` is
    the polling interval of `watch` if the server cannot report changes. With `inline`, each request carries the login
    credentials and no token is stored; `lease` and `watch` are then unavailable.
    """

    def __init__(
        self,
        address: str | Sequence[str] | Settings = "",
        *,
        login: LoginMethod | None = None,
        inline: bool = False,
        namespace: str = "",
        ca_cert: str | os.PathLike[str] = "",
        client_cert: str | os.PathLike[str] = "",
        client_key: str | os.PathLike[str] = "",
        timeout_seconds: float | None = None,
        retries: int | None = None,
        poll_seconds: float = POLL_SECONDS_DEFAULT,
        clock: Clock | None = None,
        environment: Mapping[str, str] = os.environ,
    ) -> None:
        if isinstance(address, Settings):
            settings, addresses = address, []
        else:
            settings = _read_environment(environment)
            addresses = [url for url in ([address] if isinstance(address, str) else address) if url]
            if login is None and (value := get_variable(environment, "TOKEN")):
                login = token(value)
        if poll_seconds <= 0 or (timeout_seconds is not None and timeout_seconds <= 0):
            raise SettingsInvalid("poll_seconds and timeout_seconds must be positive")
        settings = settings._replace(
            address=addresses[0] if addresses else settings.address,
            namespace=namespace or settings.namespace,
            ca_cert=os.fspath(ca_cert) or settings.ca_cert,
            skip_verify=settings.skip_verify and not ca_cert,  # VAULT_SKIP_VERIFY must not undo the caller's choice
            client_cert=os.fspath(client_cert) or settings.client_cert,
            client_key=os.fspath(client_key) or settings.client_key,
            timeout_seconds=timeout_seconds or settings.timeout_seconds,
            retries_max=settings.retries_max if retries is None else retries,
        )
        super().__init__(settings, clock=clock, addresses=addresses)
        self.build_inline_headers = InlineLogin(login, settings.namespace).build_headers if inline else None
        self._renewer = None if login is None or inline else TokenRenewer(self, login)
        self._poll_seconds = poll_seconds
        self._watcher: Watcher | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._key_caches: dict[tuple[str, str, float], KeyCache] = {}
        if self._renewer is not None:
            self.tokens = _ClosedTokenSource()

    async def __aenter__(self) -> Self:
        """Log in, and start renewing the token. Raises ClientError if the login fails."""
        if self._tasks:
            raise RuntimeError("the client is already open")
        if self._renewer is not None:
            try:
                await self._renewer.log_in()
            except BaseException:
                await self.close()
                raise
            self.tokens = self._renewer
            self._tasks.append(asyncio.create_task(self._renewer.run()))
        self._watcher = Watcher(self, poll_seconds=self._poll_seconds)
        self._tasks.append(asyncio.create_task(self._watcher.run()))
        return self

    async def __aexit__(self, *_: object) -> None:
        """Close the client."""
        await self.close()

    async def close(self) -> None:
        """Stop the renewals and watches, drop the cached keys, and close the connections. The token is not revoked."""
        tasks, self._tasks, self._watcher = self._tasks, [], None
        for task in tasks:
            task.cancel()
        results = await asyncio.gather(*tasks, return_exceptions=True)
        for cache in list(self._key_caches.values()):
            await cache.clear()
        if self._renewer is not None:
            self.tokens = _ClosedTokenSource()
        await super().close()
        for result in results:
            if isinstance(result, Exception):
                raise result

    async def read(self, path: str, *, version: int | None = None) -> Secret:
        """Read a secret. On KV version 2, `secret/app` means `secret/data/app`. Raises NotFound or RequestRejected."""
        cached_mount = self.mounts.get_cached(path)
        try:
            return await self._read(path, version)
        except NotFound:
            self.mounts.invalidate(path)
            if cached_mount is None or await self.mounts.resolve(path) == cached_mount:
                raise
        return await self._read(path, version)  # the mount was upgraded or replaced

    async def write(self, path: str, values: Mapping[str, Any] | None = None, *, cas: int | None = None) -> Secret:
        """Write a secret, or send `values` to any other path. Return the response, with the new `version` on KV v2.

        With `cas`, the write succeeds only if that is the current version (0 for a new secret). If the outcome of
        such a write is unknown, the client retries it and, on a conflict, reads the secret to learn whether the first
        attempt succeeded. Raises RequestRejected if nothing was written, or OutcomeUnknown.
        """
        mount = await self.mounts.resolve(path)
        api_path, data = mount.to_data_path(path), dict(values or {})
        if not mount.is_versioned(api_path):
            if cas is not None:
                raise ContentInvalid(f"cas requires a readable KV version 2 mount, and {path} is not on one")
            return _parse_secret(path, await self.request("PUT", api_path, data))
        if cas is not None:
            return await self._compare_and_set(path, api_path, data, cas)
        return _parse_kv2_write_response(path, await self.request("PUT", api_path, {"data": data}))

    async def list(self, path: str) -> Keys:
        """Return the names below a path, or an empty list. A name that ends in a slash has further names below it."""
        api_path = (await self.mounts.resolve(path)).to_list_path(path)
        try:
            response = await self.request("GET", api_path, query={"list": "true"})
        except NotFound as error:
            if error.errors:  # the path cannot be listed at all
                raise
            return []
        return [str(key) for key in response.data().get("keys") or ()]

    async def delete(self, path: str) -> None:
        """Delete a secret; on KV version 2, its latest version. Raises RequestRejected or OutcomeUnknown."""
        await self.request("DELETE", (await self.mounts.resolve(path)).to_data_path(path))

    def lease(
        self, path: str, parameters: Mapping[str, Any] | None = None
    ) -> contextlib.AbstractAsyncContextManager[Lease]:
        """Hold a dynamic secret for an `async with` block. With `parameters`, it is requested by a write."""
        fetch = partial(self.read, path) if parameters is None else partial(self.write, path, parameters)
        return hold_lease(self, self._get_watcher(), fetch)

    def transit(self, mount: str = "transit", *, cache_seconds: float = 0) -> Transit:
        """Return the methods that encrypt values with the keys of a transit mount. Raises SettingsInvalid.

        By default, the server processes and audits each value. With `cache_seconds`, this process exports each key and
        uses it for that long. Calls with equal arguments share one cache.
        """
        mount = mount.strip("/")
        if cache_seconds == 0:
            return Transit(TransitAPI(self, mount), None)
        cache_id = self.settings.namespace, mount, cache_seconds  # `with_namespace` shares the table
        cache = self._key_caches.setdefault(cache_id, create_key_cache(self.clock, cache_seconds))
        return Transit(TransitAPI(self, mount), cache)

    async def watch(self, path: str) -> AsyncGenerator[Secret]:
        """Yield a secret now and after each change. Several changes in quick succession may arrive as one.

        The first read raises like `read`. Later failures are logged and retried, so the iteration survives an outage,
        a deleted secret and a temporary loss of access.
        """
        watcher, previous = self._get_watcher(), None
        while True:
            api_path = (await self.mounts.resolve(path)).to_data_path(path)
            with watcher.watch_path(api_path) as subscription:
                while (mount := self.mounts.get_cached(path)) is None or mount.to_data_path(path) == api_path:
                    await subscription.wait()
                    secret = await (self.read(path) if previous is None else self._read_with_backoff(path))
                    if secret is not None and _has_changed(previous, secret):
                        previous = secret
                        yield secret

    def _get_watcher(self) -> Watcher:
        if self.build_inline_headers is not None:
            raise SettingsInvalid("leases and watches need a token, so they are unavailable with inline=True")
        if self._watcher is None:
            raise RuntimeError(_NOT_OPEN)
        return self._watcher

    async def _read(self, path: str, version: int | None) -> Secret:
        mount = await self.mounts.resolve(path)
        api_path = mount.to_data_path(path)
        if version is not None and mount.path and not mount.is_versioned(api_path):
            raise ContentInvalid(f"reading a version requires a KV version 2 mount, and {path} is not on one")
        response = await self.request("GET", api_path, query=None if version is None else {"version": str(version)})
        return _parse_secret(path, response, is_versioned=mount.is_versioned(api_path))

    async def _read_with_backoff(self, path: str) -> Secret | None:
        """Read a secret, retrying for as long as it fails, so that no change is lost. Return None if it is deleted."""
        failures = 0
        while True:
            try:
                return await self.read(path)
            except ClientError as error:
                log_error("read of a watched secret", error)
                if isinstance(error, NotFound):
                    return None
                failures += 1
                await self.clock.sleep(compute_backoff_delay(failures, error, self.clock.random()))

    async def _compare_and_set(self, path: str, api_path: str, data: dict[str, Any], cas: int) -> Secret:
        """Write with `cas`. Repeating the write is safe, because at most one attempt can match the version."""
        body = {"data": data, "options": {"cas": cas}}
        try:
            return _parse_kv2_write_response(path, await self.request("PUT", api_path, body))
        except OutcomeUnknown as error:
            unknown_outcome = error
        try:
            return _parse_kv2_write_response(path, await self.request("PUT", api_path, body, idempotent=True))
        except RequestRejected as error:
            if not any("check-and-set" in message for message in error.errors):
                raise unknown_outcome from None
            conflict = error
        try:
            stored_version = await self._read(path, cas + 1)
        except RequestRejected:
            raise unknown_outcome from None
        if dict(stored_version) != read_json(encode_json(data)):
            raise conflict
        return Secret(path, parse_envelope({}), stored_version.metadata, stored_version.metadata)


_NOT_OPEN: Final = "the client is not open; use it in `async with`"


class _ClosedTokenSource:
    """Stands in for the TokenRenewer while it is not running, so that a request fails instead of waiting forever."""

    async def get_token(self) -> str:
        raise RuntimeError(_NOT_OPEN)

    async def check_token(self, token: str) -> bool:  # noqa: ARG002  -- TokenSource's signature
        return True

    def subscribe(self, callback: object) -> Any:  # noqa: ARG002
        raise RuntimeError(_NOT_OPEN)


def _read_environment(environment: Mapping[str, str]) -> Settings:
    settings = settings_from_environment(environment)
    return settings if get_variable(environment, "MAX_RETRIES") else settings._replace(retries_max=RETRIES_DEFAULT)


def _parse_secret(path: str, response: Response, *, is_versioned: bool = False) -> Secret:
    envelope = parse_envelope(response.json())
    data = envelope.data or envelope.auth or {}
    if is_versioned:
        return Secret(path, envelope, data.get("data"), data.get("metadata"))
    return Secret(path, envelope, data)


def _parse_kv2_write_response(path: str, response: Response) -> Secret:
    envelope = parse_envelope(response.json())
    return Secret(path, envelope, envelope.data, envelope.data)


def _has_changed(previous: Secret | None, secret: Secret) -> bool:
    """Compare versions and values. The `ttl` of a static role's credentials is ignored, because it counts down."""
    if previous is None or previous.version != secret.version:
        return True
    masked_ttl = {"ttl": None} if "last_vault_rotation" in secret else {}
    return {**previous, **masked_ttl} != {**secret, **masked_ttl}
