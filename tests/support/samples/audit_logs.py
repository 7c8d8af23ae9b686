"""A chain of audit records, one a minute, and the file device that writes them."""

from contextlib import closing

import msgspec

from strongroom_node.audit import chain
from strongroom_node.audit.devices import file
from strongroom_node.audit.files.coverage import format_time

CHAIN = "ab" * 8
SALT = b"salt"
START = 1_700_000_000


def build_records(minutes, chain_id=CHAIN):
    """Return a line for each of these minutes after `START`. A request's ID is its index."""
    records = (
        {
            "time": format_time(START + 60 * minute),
            "type": "response",
            "auth": {"display_name": "ann", "policies": ["app"]},
            "request": {"id": str(index), "operation": "read", "client_token": "hmac", "path": "kv/a"},
        }
        for index, minute in enumerate(minutes)
    )
    lines, _ = chain.extend_chain(chain_id, chain.ChainLink(), map(msgspec.json.encode, records))
    return [line + b"\n" for line in lines]


RECORDS = build_records(range(20))
TWO_RECORDS = str(2 * len(RECORDS[-1]))
"""The `max_bytes` with which each file has two records."""


def open_sink(log, salt=SALT, **options):
    return closing(file.create_sink({"file_path": str(log), **options}, file.AllowedDirectories((log.parent,)), salt))


def deliver(log, records, **options):
    """Write records with a new sink, as after a restart or SIGHUP."""
    with open_sink(log, **options) as sink:
        sink.write(b"".join(records))


def list_rotated(log):
    return sorted(log.parent.glob(f"{log.name}.0*Z"))


def read_log(log):
    """Return the lines of the files that the device has written, in order."""
    return [line for path in (*list_rotated(log), log) for line in path.read_bytes().splitlines(keepends=True)]
