"""The value of a secret, as applications use it."""

from collections.abc import Iterator, Mapping
from typing import Any

from strongroom_client.response import ResponseEnvelope


class Secret(Mapping[str, Any]):
    """A read-only mapping of a secret's keys to its values. Its repr shows no value.

    Only a KV version 2 secret has a `version` and `metadata`; for other secrets, `version` is None and `metadata` is
    empty. Only a dynamic secret has a lease; for other secrets, `lease_id` is empty and `ttl_seconds` is only a hint.
    """

    def __init__(
        self,
        path: str,
        envelope: ResponseEnvelope,
        values: Mapping[str, Any] | None,
        metadata: Mapping[str, Any] | None = None,
    ) -> None:
        self.path = path
        self.metadata: Mapping[str, Any] = metadata or {}
        self.version: int | None = self.metadata.get("version")
        self.lease_id: str = envelope.lease_id
        self.ttl_seconds: int = envelope.lease_duration
        self.is_renewable: bool = envelope.renewable
        self.warnings: tuple[str, ...] = tuple(envelope.warnings or ())
        self._values = values or {}

    def __getitem__(self, key: str) -> Any:
        """Return the value of a key."""
        return self._values[key]

    def __iter__(self) -> Iterator[str]:
        """Iterate over the keys."""
        return iter(self._values)

    def __len__(self) -> int:
        """Return the number of keys."""
        return len(self._values)

    def __repr__(self) -> str:
        """Omit the values."""
        return f"<Secret {self.path}{'' if self.version is None else f' version {self.version}'}>"
