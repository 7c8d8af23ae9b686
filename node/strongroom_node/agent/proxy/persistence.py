"""`persist "kubernetes"`: passes the auto-auth token and all leases from an init container to its sidecar."""

import asyncio
import dataclasses
import hashlib
import json
from pathlib import Path
from typing import Final

import structlog

from strongroom_client.auth.method import is_denied_by_policy
from strongroom_client.errors import ClientError, RequestRejected
from strongroom_client.request import encode_json
from strongroom_client.response import ResponseEnvelope, parse_envelope
from strongroom_client.session import Session
from strongroom_node.agent.atomic_file import FileOptions, StaleTemporaryFiles, replace_file
from strongroom_node.agent.auto_auth import AutoAuth
from strongroom_node.agent.config.schema import PersistConfig
from strongroom_node.agent.errors import AgentFailed, describe_error
from strongroom_node.agent.fetch import Fetcher, FetchResult
from strongroom_node.agent.proxy.cache_file import (
    FILE_BYTES_MAX,
    CacheContents,
    CacheFileInvalid,
    TemplateLease,
    decrypt_contents,
    encrypt_contents,
)
from strongroom_node.agent.proxy.lease_cache import LeaseCache
from strongroom_node.agent.proxy.messages import build_response
from strongroom_node.agent.runtime import Runtime
from strongroom_node.agent.schedule import Refresh
from strongroom_node.agent.template import Dependency, SecretRead, SecretWrite, parse_secret

FILE_NAME: Final = "strongroom-cache.db"
WRITE_INTERVAL_SECONDS: Final = 1.0
"""The minimum time between two writes. Each replaces the whole file, so a burst of changes is written once."""

_FILE_OPTIONS: Final = FileOptions(mode=0o600)

_log: Final = structlog.get_logger("agent.cache")


class PersistentCache:
    """Restores the cache from its file at startup, and keeps the file current unless it was deleted on import."""

    def __init__(
        self, runtime: Runtime, config: PersistConfig, auth: AutoAuth | None, leases: LeaseCache | None
    ) -> None:
        """Read the file, if there is one. Raises AgentFailed."""
        self._runtime, self._config, self._auth, self._leases = runtime, config, auth, leases
        self._path = Path(config.path) / FILE_NAME
        self._changed = asyncio.Event() if leases is None else leases.changed
        self._is_write_enabled = True
        self._is_failing = False
        try:
            self._service_account_token = Path(config.service_account_token_file).read_bytes().strip()
        except OSError as error:
            raise AgentFailed(f"persist: cannot read service_account_token_file: {describe_error(error)}") from None
        self._contents = self._import_file()
        self._login = _decode_envelope(self._contents.login)
        self._unused_restored_keys = set(self._contents.template_leases)
        """The restored leases that no template has requested yet."""
        if auth is not None:
            auth.renewer.subscribe(self._handle_login)
            auth.load_persisted_login = self._resume_login
        if leases is not None:
            leases.set_auto_auth_token("" if auth is None else _get_token(self._login))
            leases.restore(self._contents.records)

    async def run(self) -> None:
        """Write the file after each change, until cancelled."""
        while await self._changed.wait():
            self.flush()
            await self._runtime.clock.sleep(WRITE_INTERVAL_SECONDS)

    def flush(self) -> None:
        """Write the file if anything has changed. After a failure, the next call tries again."""
        is_changed = self._changed.is_set()
        self._changed.clear()
        if not is_changed or not self._is_write_enabled:
            return
        self._contents.records = [] if self._leases is None else self._leases.list_records()
        try:
            replace_file(self._path, encrypt_contents(self._contents, self._service_account_token), _FILE_OPTIONS)
        except OSError as error:
            if not self._is_failing:
                _log.error("cannot write the persistent cache", error=describe_error(error))
            self._is_failing = True
            self._changed.set()
        else:
            self._is_failing = False

    def create_fetcher(self, session: Session) -> Fetcher:
        """Return a fetcher for templates that saves their leases, and reuses the restored ones."""
        return _PersistentFetcher(self._runtime, session, self)

    def get_restored_template_lease(self, key: str) -> TemplateLease | None:
        """Return the lease restored for a key, or None if there is none or `save_lease` was called for the key."""
        return self._contents.template_leases.get(key) if key in self._unused_restored_keys else None

    def save_lease(self, key: str, lease: TemplateLease | None, token: str) -> None:
        """Record the current lease of a template's dependency, or that it has none."""
        self._unused_restored_keys.discard(key)
        if self._contents.template_leases.pop(key, None) is not None or lease is not None:
            self._changed.set()
        if lease is not None and token == _get_token(self._login):
            self._contents.template_leases[key] = lease

    def _import_file(self) -> CacheContents:
        StaleTemporaryFiles().remove(self._path)
        try:
            with self._path.open("rb") as file:
                contents = decrypt_contents(file.read(FILE_BYTES_MAX + 1), self._service_account_token)
            if not self._config.keep_after_import:
                self._path.unlink()
                self._is_write_enabled = False
        except FileNotFoundError:
            return CacheContents()
        except (OSError, CacheFileInvalid) as error:
            if self._config.exit_on_err:
                raise AgentFailed(f"cannot restore {self._path}: {describe_error(error)}") from None
            _log.warning("cannot restore the persistent cache", path=str(self._path), error=describe_error(error))
            return CacheContents()
        _log.info("persistent cache restored", entries=len(contents.records) + len(contents.template_leases))
        return contents

    async def _resume_login(self, session: Session) -> ResponseEnvelope | None:
        """Return the saved login with its remaining TTL, or None if its token is no longer valid."""
        if not (token := _get_token(self._login)):
            return None
        try:
            ttl = (await session.request("GET", "auth/token/lookup-self", token=token)).data().get("ttl")
        except ClientError as error:
            if not isinstance(error, RequestRejected) or not (error.is_transient or is_denied_by_policy(error)):
                return None
            ttl = None
        # If the remaining TTL is unknown, report one second, so that the renewer checks the token at once.
        remaining_seconds = (
            ttl if isinstance(ttl, int) and (ttl or not (self._login.auth or {}).get("lease_duration")) else 1
        )
        return self._login._replace(auth={**(self._login.auth or {}), "lease_duration": remaining_seconds})

    def _handle_login(self) -> None:
        envelope = None if self._auth is None else self._auth.renewer.envelope
        if envelope is not None and _get_token(envelope) != _get_token(self._login):
            self._login, self._contents.login = envelope, encode_json(envelope.to_dict())
            self._contents.template_leases.clear()
            self._changed.set()


class _PersistentFetcher(Fetcher):
    """Gives the sidecar's templates the credentials that the init container rendered."""

    def __init__(self, runtime: Runtime, session: Session, cache: PersistentCache) -> None:
        super().__init__(runtime, session)
        self._cache = cache

    async def fetch(self, dependency: Dependency, token: str, api_path: str) -> FetchResult:
        if not isinstance(dependency, SecretRead | SecretWrite):
            return await super().fetch(dependency, token, api_path)
        description = json.dumps([type(dependency).__name__, *dataclasses.astuple(dependency)])
        key = hashlib.sha256(description.encode()).hexdigest()
        lease = self._cache.get_restored_template_lease(key)
        fetch_result = None if lease is None else await self._resume_lease(lease, token)
        if fetch_result is None:
            started_at = self._runtime.clock.time()
            fetch_result = await super().fetch(dependency, token, api_path)
            is_leased = fetch_result.refresh.kind == "lease"
            lease = TemplateLease(encode_json(fetch_result.envelope.to_dict()), started_at) if is_leased else None
        self._cache.save_lease(key, lease, token)
        return fetch_result

    async def _resume_lease(self, lease: TemplateLease, token: str) -> FetchResult | None:
        """Return the secret with its remaining TTL, or None if it must be replaced. Raises ClientError in an outage."""
        envelope = _decode_envelope(lease.body)
        remaining_seconds = lease.fetched_at + envelope.lease_duration - self._runtime.clock.time()
        if envelope.renewable:
            body = {"lease_id": envelope.lease_id, "increment": envelope.lease_duration}
            try:
                response = await self._session.request("PUT", "sys/leases/renew", body, token=token, idempotent=True)
            except RequestRejected as error:
                if error.is_transient:
                    raise
                return None
            remaining_seconds = parse_envelope(response.json()).lease_duration
        if remaining_seconds <= envelope.lease_duration * (
            1 - self._runtime.config.template_config.lease_renewal_threshold
        ):
            return None
        return FetchResult(parse_secret(lease.body), Refresh("lease", remaining_seconds), envelope)


def _decode_envelope(body: bytes) -> ResponseEnvelope:
    return parse_envelope(build_response(200, (), body).json())


def _get_token(login: ResponseEnvelope) -> str:
    return str((login.auth or {}).get("client_token") or "")
