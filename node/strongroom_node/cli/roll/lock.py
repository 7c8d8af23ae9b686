"""Exclude a second rolling restart by the same user on the same machine. Nodes of 0.6.0 have no `sys/roll-lock`."""

import hashlib
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from strongroom_node.cli.roll.members import RollFailed


@contextmanager
def lock_cluster(cluster_id: str, home: str, *, warn: Callable[[str], None]) -> Iterator[None]:
    """Hold a file lock, which ends with the process. Raises RollFailed if another command holds it."""
    with ExitStack() as stack:
        if sys.platform != "win32" and home:
            import fcntl

            path = Path(home, f".strongroom-roll-{hashlib.sha256(cluster_id.encode()).hexdigest()[:16]}.lock")
            try:
                path.touch(0o600)  # any user who can open the file could hold the lock
                fcntl.flock(stack.enter_context(path.open("ab")), fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise RollFailed(
                    f'Another "operator roll" is restarting this cluster, and has locked {path}.'
                    " Wait for that command, or stop it."
                ) from None
            except OSError as error:  # a container may have no writable home directory
                warn(f'Cannot lock {path}: {error.strerror}. Make sure that no other "operator roll" is running.')
        yield
