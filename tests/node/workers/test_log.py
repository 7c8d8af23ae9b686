"""Forwarding of log messages from a worker to the core process."""

from dataclasses import dataclass, field

import pytest
from msgspec import msgpack

from strongroom_node.telemetry.log_format import FORMATS, LogMessage
from strongroom_node.workers.log import ForwardedLog
from strongroom_node.workers.messages import LOG_MESSAGE, WorkerLogMessage


@dataclass
class Credentials:
    username: str
    password: str = field(repr=False)


@pytest.mark.parametrize("log_format", FORMATS)
@pytest.mark.parametrize(
    "value",
    [
        ValueError("hunter2"),
        Credentials("ann", "hunter2"),
        [Credentials("ann", "hunter2")],
        b"hunter2",
        None,
        True,
        7,
        2**64,
        pytest.param("a\udcff", id="surrogate"),
        0.5,
        float("inf"),
        "two words",
        ("a", 1),
        pytest.param("x" * 5000, id="long"),
    ],
)
def test_log_field_forwarded_by_a_worker_is_formatted_as_in_the_core_process(value, log_format):
    sent = []
    ForwardedLog(sent.append).write("error", "core", "failed", {"value": value})
    [message] = sent
    forwarded = msgpack.decode(message.removeprefix(LOG_MESSAGE), type=WorkerLogMessage)

    def format_line(fields):
        return FORMATS[log_format](LogMessage(0.0, "error", "core", "failed", fields))

    assert b"hunter2" not in message
    assert format_line(forwarded.fields) == format_line({"value": value})
