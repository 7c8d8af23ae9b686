"""A seal that could not be initialized, for example because its key file or its PKCS#11 library is missing."""

import asyncio
from collections.abc import Callable

from strongroom_node.seals.seal_set import list_members
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.errors import SealConfigInvalid, SealUnavailable
from strongroom_storage.seal.protocol import Seal, SealHealth


class DeferredSeal:
    """Counts as unreachable, and retries `create` on each use, so that another seal or recovery keys can unseal."""

    stores_keys = True

    def __init__(
        self, kind: str, create: Callable[[], Seal], error: SealConfigInvalid, *, reveals_error: bool = False
    ) -> None:
        """Wrap `create`. With `reveals_error`, errors include its reason, for an offline command that has no log."""
        self.kind = kind
        self.error = error
        """Why the seal could not be initialized. It may name a file, so it must not reach the seal status."""
        self._reveals_error = reveals_error
        self._create = create
        self._seal: Seal | None = None
        self._created = asyncio.Event()

    async def wrap(self, key: bytes) -> bytes:
        """Encrypt `key`. Raises SealUnavailable while the seal cannot be initialized."""
        return await self._require_seal().wrap(key)

    async def unwrap(self, blob: bytes) -> SecretBytes:
        """Decrypt a blob. Raises SealUnavailable while the seal cannot be initialized."""
        return await self._require_seal().unwrap(blob)

    def is_current(self, blob: bytes) -> bool:
        """Return whether the seal's current key wrapped the blob; True while that key is unknown."""
        return self._seal is None or self._seal.is_current(blob)

    async def health(self) -> SealHealth:
        """Initialize the seal if necessary, and check it."""
        try:
            return await self._require_seal().health()
        except SealUnavailable as error:
            return SealHealth(is_healthy=False, reason=str(error))

    async def run(self) -> None:
        """Run the seal's background work once it is initialized."""
        await self._created.wait()
        await self._require_seal().run()

    def _require_seal(self) -> Seal:
        if self._seal is None:
            try:
                self._seal = self._create()
            except SealConfigInvalid as error:
                detail = f": {error}" if self._reveals_error else "; the log has the reason"
                raise SealUnavailable(f"the seal could not be initialized{detail}") from error
            self._created.set()
        return self._seal

    def __repr__(self) -> str:
        """Show the seal, or that there is none yet."""
        return f"<uninitialized {self.kind} seal>" if self._seal is None else repr(self._seal)


def require_initialized_seal(seal: Seal) -> None:
    """Raise the first seal's SealConfigInvalid if none of the configured seals could be initialized."""
    members = list_members(seal)
    errors = [member.seal.error for member in members if isinstance(member.seal, DeferredSeal)]
    if len(errors) == len(members):
        raise errors[0]
