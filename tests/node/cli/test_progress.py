"""The progress of long commands, on a terminal and in a log."""

import io
import threading

import pytest
from support.harness.clocks import FakeClock

from strongroom_client.response import Response
from strongroom_node.cli.context import ClientCache, Context
from strongroom_node.cli.flags import parse_flags
from strongroom_node.cli.http_flags import HTTP_FLAGS
from strongroom_node.cli.progress import ProgressLine, track_upload
from strongroom_node.cli.streams import Streams


class Terminal(io.StringIO):
    def isatty(self):
        return True

    def list_lines(self):
        return [line.rstrip() for line in self.getvalue().split("\r") if line]


def test_progress_is_printed_every_ten_seconds_without_a_terminal():
    log, clock = io.StringIO(), FakeClock(0.0)
    progress = ProgressLine(log, clock)
    progress.start_step(1, 2)
    for second in range(26):
        clock.now = second
        progress.show_count("Copying", second * 10, "secrets", 500)
    assert log.getvalue().splitlines() == [
        "Step 1 of 2: Copying: 20%, 100 of 500 secrets, 10/s, 40s left",
        "Step 1 of 2: Copying: 40%, 200 of 500 secrets, 10/s, 30s left",
    ]


@pytest.mark.parametrize(
    ("show", "line"),
    [
        (lambda line, n: line.show_count("Copying", n * 500, "keys", 5000), "Copying: 10%, 500 of 5,000 keys, 50/s, 1m30s left"),
        (lambda line, n: line.show_count("Scanning", n * 5, "pages"), "Scanning: 5 pages, 0.5/s, 10s elapsed"),
        (lambda line, n: line.show_count("Resuming", 90 + n, "keys", 991), "Resuming: 9%, 91 of 991 keys, 0.1/s, 2h30m left"),
        (lambda line, _: line.show_count("Stalled", 1, "keys", 2), "Stalled: 50%, 1 of 2 keys, 10s elapsed"),
        (lambda line, n: line.show_bytes("Sending", n * 10**7, 5 * 10**7), "Sending: 20%, 10.0 MB of 50.0 MB, 1.0 MB/s, 40s left"),
        (lambda line, n: line.show_bar("Decrypting", n / 4), "Decrypting: 25%, 30s left"),
        (lambda line, _: line.show_elapsed_time("Restoring"), "Restoring: 10s elapsed"),
    ],
)  # fmt: skip
def test_progress_line_shows_the_count_the_rate_and_the_remaining_time(show, line):
    log, clock = io.StringIO(), FakeClock(0.0)
    progress = ProgressLine(log, clock)
    show(progress, 0)
    clock.now = 10
    show(progress, 1)
    assert log.getvalue() == line + "\n"


def test_no_progress_is_logged_for_a_command_that_takes_under_ten_seconds():
    log, clock = io.StringIO(), FakeClock(0.0)
    with ProgressLine(log, clock) as progress:
        progress.show_bar("Reading", 0)
        clock.now = 9.9
        progress.show_bar("Checking", 0.5)
    assert log.getvalue() == ""


def test_progress_line_is_printed_while_the_command_is_blocked():
    written, clock = threading.Event(), FakeClock(0.0)
    log = io.StringIO()
    log.flush = written.set
    with ProgressLine(log, clock) as progress:
        progress.show_elapsed_time("Restoring")
        clock.now = 10
        assert written.wait(60)
    assert log.getvalue() == "Restoring: 10s elapsed\n"


def test_progress_updates_on_a_terminal_are_throttled_except_for_a_new_phase(tmp_path):
    terminal = Terminal()
    (tmp_path / "snapshot").write_bytes(bytes(1000))
    with ProgressLine(terminal, FakeClock(0.0)) as progress, (tmp_path / "snapshot").open("rb") as file:
        upload = track_upload(file, progress, "Verifying")
        while upload.read(350):
            pass
    assert terminal.list_lines() == [
        "Step 1 of 2: Sending: 35%, 350 B of 1.0 kB [####........]",
        "Step 2 of 2: Verifying",
        "",
    ]


def test_cleared_line_is_not_redrawn_during_a_prompt():
    terminal, clock = Terminal(), FakeClock(0.0)
    progress = ProgressLine(terminal, clock)
    progress.show_elapsed_time("Reading")
    progress.clear()
    clock.now = 60
    progress.refresh()
    assert terminal.list_lines() == ["Reading", ""]


def test_progress_line_is_truncated_to_the_terminal_width():
    terminal = Terminal()
    ProgressLine(terminal).show_bar("x" * 200, 0)
    assert terminal.list_lines() == ["x" * 79]


def test_a_broken_pipe_does_not_abort_the_command():
    class BrokenTerminal(Terminal):
        def flush(self):
            raise BrokenPipeError

    terminal = BrokenTerminal()
    with ProgressLine(terminal) as progress:
        progress.show_elapsed_time("Reading")
    assert terminal.list_lines() == ["Reading", ""]


def test_slow_request_shows_a_waiting_indicator_unless_the_command_shows_its_progress(monkeypatch):
    monkeypatch.setattr("strongroom_node.cli.progress.LONG_WAIT_THRESHOLD_SECONDS", 0)
    terminal = Terminal()
    context = Context(
        "vault",
        [],
        parse_flags(HTTP_FLAGS, [], {}).flags,
        Streams(io.BytesIO(), io.StringIO(), terminal),
        {},
        ClientCache(),
    )
    with ProgressLine(terminal):
        context.run_request("", lambda: Response(204, {}, b""))
    assert terminal.getvalue() == ""
    context.run_request("", lambda: Response(204, {}, b""))
    assert terminal.list_lines()[0] == "Waiting for the server"


def test_progress_is_not_shown_on_a_terminal_until_its_delay_has_elapsed():
    terminal, clock = Terminal(), FakeClock(0.0)
    progress = ProgressLine(terminal, clock, delay_seconds=2)
    progress.show_elapsed_time("Waiting")
    clock.now = 2
    progress.refresh()
    assert terminal.list_lines() == ["Waiting: 2s elapsed"]
