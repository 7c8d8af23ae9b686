"""`tls_auto_reload`: detection of changes to a listener's certificate files."""

import asyncio
import hashlib
from collections.abc import Callable
from pathlib import Path
from typing import Final

from strongroom_node.config.listener import ListenerConfig

POLL_INTERVAL_SECONDS: Final = 30.0
"""OpenBao's default for `tls_auto_reload_interval`."""


class CertificateFileWatcher:
    """Calls `reload` when the content of a listener's files changes, also behind a symlink that Kubernetes swaps.

    If only one of the certificate and the key is replaced so far, that reload fails and the old pair stays in use.
    The change of the other file causes the next reload.
    """

    def __init__(self, get_config: Callable[[], ListenerConfig], reload: Callable[[], object]) -> None:
        """Record the current content. Create the watcher before the listener reads it, so that no change is missed."""
        self._get_config = get_config
        self._reload = reload
        self._digests = self._hash_files()

    async def run(self) -> None:
        """Poll the files until cancelled."""
        while True:
            await asyncio.sleep(self._get_config().tls_auto_reload_interval or POLL_INTERVAL_SECONDS)
            digests = await asyncio.to_thread(self._hash_files)
            if digests != self._digests:
                self._digests = digests
                self._reload()

    def _hash_files(self) -> list[bytes | None]:
        config = self._get_config()
        return [_hash_file(file) for file in (config.tls_cert_file, config.tls_key_file, config.tls_client_ca_file)]


def _hash_file(file: str) -> bytes | None:
    try:
        return hashlib.sha256(Path(file).read_bytes()).digest() if file else None
    except OSError:  # the reload logs the reason
        return None
