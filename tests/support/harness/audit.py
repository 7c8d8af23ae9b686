"""Read audit log files, and run an in-process node that writes one."""

import asyncio
import itertools
import json
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from support.harness.node import running_node

from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.manager import DeviceRestrictions
from strongroom_node.runtime.host import HostServices
from strongroom_storage.write_future import WriteFuture

_MARKER_NUMBERS = itertools.count()


def read_audit_entries(file: Path) -> list[dict[str, Any]]:
    """Return the complete lines; the last one may be partly written."""
    written, _, _ = file.read_text().rpartition("\n")
    return [json.loads(line) for line in written.splitlines()]


@asynccontextmanager
async def run_audited_node(folder: Path, **options: str):
    """Run an in-process node with a file audit device in a directory."""
    async with running_node(
        host=HostServices(audit_restrictions=DeviceRestrictions(directories=AllowedDirectories((folder,))))
    ) as node:
        await node.request(
            "update", "sys/audit/file", type="file", options={"file_path": str(folder / "audit.log"), **options}
        )
        yield node


async def wait_for_entries(node, folder: Path) -> None:
    """Wait until the file has the entries of all requests so far. The last two entries are those of a marker request."""
    marker = f"cubbyhole/marker-{next(_MARKER_NUMBERS)}-end"
    await node.request("update", marker, value="v")
    async with asyncio.timeout(60):
        while sum(entry["request"].get("path") == marker for entry in read_audit_entries(folder / "audit.log")) < 2:
            await asyncio.sleep(0.005)


class AuditRecorder:
    def __init__(self) -> None:
        self.entries = []

    def record(self, records, *, is_urgent=False):
        self.entries += [json.loads(body) for _, body in records]
        future = WriteFuture()
        future.resolve(0)
        return future
