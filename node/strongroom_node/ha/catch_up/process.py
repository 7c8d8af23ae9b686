"""Convert a snapshot in a child process, so that the server never imports the converters or parses Vault's formats.

The keys travel through the process's standard input, never in an argument, the environment or a file.
"""

import asyncio
import subprocess
import sys
from collections.abc import Callable
from typing import Any, Final

import msgspec
from msgspec import Struct

from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_node.backup.snapshots.verifier import TIMEOUT_SECONDS
from strongroom_node.ha.catch_up.ledger import CatchUpSource
from strongroom_node.process.environment import build_child_environment
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.version import BUILD_REPLACED, is_build_replaced

_POLL_INTERVAL_SECONDS: Final = 0.1


class NodeSettings(Struct, frozen=True):
    """What the converters need of the node's configuration.

    `scalars` are the top-level settings. An audit stanza has its path, type, options and allowed directories.
    """

    scalars: dict[str, Any]
    storage_type: str
    user_lockout: dict[str, Any]
    audit_devices: list[tuple[str, str, dict[str, str], list[str]]]


class CatchUpTask(Struct, frozen=True, kw_only=True):
    """The input of the process. No record of the new state gets an index above `index`.

    `root_key` is the cluster's own. `token` is the caller's stored token if it must be kept.
    """

    upload_file: str
    live_directory: str
    scratch_directory: str
    index: int
    now: float
    root_key: bytes
    source: CatchUpSource
    settings: NodeSettings
    token: bytes
    storage_format: int = LATEST_FORMAT
    unrevoked_leases: list[tuple[str, str]] = []
    """Namespace IDs and lease IDs. If set, the process only adds these leases to the state that it built before."""

    def __repr__(self) -> str:
        """Omit the keys."""
        return "<CatchUpTask>"


class CatchUpResult(Struct, frozen=True, kw_only=True):
    """The takeover's report and the directory of the new state, or else why the snapshot cannot be converted."""

    report: dict[str, Any] = {}
    accepted_omissions: list[str] = []
    state_directory: str = ""
    reused_record_count: int = 0
    error: str = ""
    orphaned_lease_ids: list[str] = []
    """The unrevoked leases whose mounts the new state lacks."""


async def run_conversion(task: CatchUpTask, require_wanted: Callable[[], None]) -> CatchUpResult:
    """Run the process until it exits or `require_wanted` raises. Raises Unavailable if it crashes or times out."""
    if is_build_replaced():  # the process could write records that this node misreads
        raise Unavailable(BUILD_REPLACED)
    process = subprocess.Popen(  # noqa: ASYNC220 -- as quick as asyncio's own, and needs no child watcher
        (sys.executable, "-P", "-m", "strongroom_node.takeover.catch_up"),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,  # a traceback could quote a record
        env=build_child_environment(),
    )
    exchange = asyncio.ensure_future(asyncio.to_thread(process.communicate, msgspec.msgpack.encode(task)))
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while not exchange.done():
                require_wanted()
                await asyncio.wait([exchange], timeout=_POLL_INTERVAL_SECONDS)
        return msgspec.json.decode(exchange.result()[0], type=CatchUpResult)
    except (TimeoutError, *JSON_ERRORS) as error:
        outcome = "timed out" if process.returncode is None else f"exited with status {process.returncode}"
        raise Unavailable(f"the conversion process {outcome}; nothing was changed") from error
    finally:
        process.kill()
        await asyncio.wait([exchange])
