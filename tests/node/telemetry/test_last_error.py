"""Which error a node remembers, and what of it may leave the host."""

import ast
import io
import logging

import pytest
import structlog
from hypothesis import given
from hypothesis import strategies as st
from support.servers.released import PROJECT

from strongroom_node.telemetry.last_error import BURST_SECONDS, select_error
from strongroom_node.telemetry.log import LogSettings, ServerLog


@pytest.mark.parametrize(
    ("fields", "summary"),
    [
        ({"error": "MemoryError"}, "failed: MemoryError"),
        (
            {"error": "OSError", "detail": "[Errno 30] Read-only file system: '/team-a'"},
            "failed: Read-only file system",
        ),
        (
            {"reason": "/a/key: the private key does not match the certificate"},
            "failed: the private key does not match the certificate",
        ),
        ({"reason": "No such file or directory"}, "failed: No such file or directory"),
        ({"error": "hvs.SecretError", "path": "MemoryError", "namespace": "team-a"}, "failed"),
        ({"trace": "KeyError KeyError TypeError ValueError"}, "failed: KeyError: TypeError"),
    ],
)
def test_summary_has_the_event_and_only_known_causes(fields, summary):
    assert select_error(None, "failed", fields, 0).summary == summary


@given(st.dictionaries(st.sampled_from(["error", "reason", "detail", "trace", "mount"]), st.text()))
def test_text_beside_a_cause_is_never_quoted(fields):
    fields = {name: f"tenant{text}secret MemoryError" for name, text in fields.items()}
    summary = select_error(None, "failed", fields, 0).summary
    assert "tenant" not in summary
    assert "secret" not in summary


@pytest.mark.parametrize(
    ("first", "second", "seconds", "summary"),
    [
        ("", "", 1, "first"),
        ("", "MemoryError", 1, "second: MemoryError"),
        ("KeyError", "MemoryError", 1, "first: KeyError"),
        ("KeyError", "", BURST_SECONDS, "second"),
    ],
)
def test_burst_keeps_its_first_error_or_the_first_with_a_cause(first, second, seconds, summary):
    error = select_error(None, "first", {"error": first}, 0)
    assert select_error(error, "second", {"error": second}, seconds).summary == summary


@pytest.mark.parametrize(
    ("error", "summary"), [("MemoryError", "failed; shutting down: MemoryError"), ("", "first: KeyError")]
)
def test_error_that_stops_the_node_replaces_an_earlier_one_if_it_has_a_cause(error, summary):
    first = select_error(None, "first", {"error": "KeyError"}, 0)
    assert select_error(first, "failed; shutting down", {"error": error}, 1).summary == summary


def test_log_remembers_its_own_errors_but_no_warning_and_no_message_of_a_library():
    log = ServerLog(LogSettings(), io.StringIO())
    log.install()
    try:
        structlog.get_logger("core").warning("slow")
        logging.getLogger("library").error("rejected %s", "a secret")
        structlog.get_logger("webhooks").error("webhook event dropped", reason="Connection refused")
        assert log.last_error is None
        structlog.get_logger("core").error("request failed", error="MemoryError")
    finally:
        log.uninstall()
    assert log.last_error.summary == "request failed: MemoryError"


@pytest.mark.integration
def test_event_of_every_logged_error_is_a_constant():
    variable_events = []
    for package in ("node", "cluster", "storage"):
        for path in (PROJECT / package).rglob("*.py"):
            text = path.read_text()
            for call in ast.walk(ast.parse(text)) if "_log.error(" in text else ():
                if isinstance(call, ast.Call) and ast.unparse(call.func) == "_log.error":
                    event = call.args[0]
                    if not isinstance(event, ast.Constant) and not ast.unparse(event).isupper():
                        variable_events.append(f"{path.name}:{call.lineno}")
    assert not variable_events
