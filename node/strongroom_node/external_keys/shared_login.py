"""The outcome of a configuration's login, shared by all processes and nodes, for an HSM that counts failed logins."""

import hashlib
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import Context

import msgspec

from strongroom_node.external_keys.records import CONFIGS, LOGINS, LoginOutcome, ProviderConfig
from strongroom_storage.errors import StorageError
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


class SharedLogin:
    """The stored outcome for one configuration. `require_active` raises NotActive, which forwards the request."""

    def __init__(
        self, view: StorageView, name: str, config: ProviderConfig, require_active: Callable[[], Awaitable[None]]
    ) -> None:
        self._view = view
        self._name = name
        self._config = config
        self._config_digest = hashlib.sha256(msgspec.msgpack.encode(config)).digest()
        self.require_active = require_active

    def get_outcome(self) -> LoginOutcome | None:
        """Return the outcome, or None if the active node has not logged in with this configuration yet."""
        outcome = LOGINS.get(self._view, self._name)
        return outcome if outcome is not None and outcome.config_digest == self._config_digest else None

    async def store_outcome(self, error: str) -> None:
        """Store the outcome if possible. A secondary site cannot, and relies on its active node's memory."""
        with suppress(StorageError):
            # The empty context keeps this write apart from those of the request, which may be retried elsewhere.
            await Context().run(self._submit, LoginOutcome(config_digest=self._config_digest, error=error)).commit()

    def _submit(self, outcome: LoginOutcome) -> Transaction:
        with self._view.transaction() as tx:
            if CONFIGS.get(tx, self._name) == self._config:
                LOGINS.put(tx, self._name, None, outcome)
        return tx
