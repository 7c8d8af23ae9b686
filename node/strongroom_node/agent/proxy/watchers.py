"""One `sys/watch` client for each token and namespace that has cache entries."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

import structlog

from strongroom_client.auth.method import is_denied_by_policy
from strongroom_client.errors import ClientError, RequestRejected
from strongroom_client.session import Session
from strongroom_client.watcher import Watcher
from strongroom_node.agent.errors import describe_error
from strongroom_node.agent.proxy.jobs import JobGroup
from strongroom_node.agent.proxy.messages import NAMESPACE_HEADER

_log: Final = structlog.get_logger("agent.cache")


@dataclass(slots=True)
class _SharedWatcher:
    watcher: Watcher
    cancel: Callable[[], None]
    reference_count: int = 0


class TokenWatchers:
    """Runs watchers with each client's own token, so that the server checks its policies after every change."""

    def __init__(self, session: Session, jobs: JobGroup) -> None:
        self.on_invalid_token: Callable[[str], None] = lambda _: None
        """Called with a token that was revoked or has expired."""
        self._session, self._jobs = session, jobs
        self._watchers: dict[tuple[str, str], _SharedWatcher] = {}

    @contextmanager
    def acquire(self, token: str, namespace: str) -> Iterator[Watcher]:
        """Yield the token's watcher in a namespace, which runs until the last caller has released it."""
        if (shared := self._watchers.get((token, namespace))) is None:
            session = self._session.with_namespace(namespace)
            session.tokens = _ClientToken(self, token, namespace)
            watcher = Watcher(session, on_error=log_retry, tracks_access=True)
            shared = self._watchers[token, namespace] = _SharedWatcher(watcher, self._jobs.start(watcher.run))
        shared.reference_count += 1
        try:
            yield shared.watcher
        finally:
            shared.reference_count -= 1
            if not shared.reference_count:
                self._watchers.pop((token, namespace)).cancel()

    async def check_token(self, token: str, namespace: str) -> None:
        """Look up a token that got a 403, and call `on_invalid_token` if it is no longer valid."""
        try:
            await self._session.request(
                "GET", "auth/token/lookup-self", token=token, headers={NAMESPACE_HEADER: namespace}
            )
        except ClientError as error:
            if isinstance(error, RequestRejected) and error.status == 403 and not is_denied_by_policy(error):
                self.on_invalid_token(token)


@dataclass(frozen=True, slots=True, repr=False)
class _ClientToken:
    """A client's token as a watcher's TokenSource. It is never replaced; eviction stops the watcher instead."""

    watchers: TokenWatchers
    token: str
    namespace: str

    async def get_token(self) -> str:
        return self.token

    async def check_token(self, token: str) -> bool:
        await self.watchers.check_token(token, self.namespace)
        return True

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        del callback
        return lambda: None


def log_retry(action: str, error: ClientError) -> None:
    """Log a failed watch or renewal."""
    _log.warning("request failed", action=action, error=describe_error(error))
