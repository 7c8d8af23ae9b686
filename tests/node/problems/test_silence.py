"""What the entry of a silent member quotes, and when a member's restarts are listed."""

import pytest

from strongroom_cluster.health.slowness import Pace
from strongroom_node.ha.peers.last_words import (
    QUOTE_CHARACTERS_MAX,
    QUOTE_SECONDS_MAX,
    RESTART_WINDOW_SECONDS,
    RecentRestarts,
    RestartHistory,
    build_quote,
    select_cause,
)
from strongroom_node.ha.peers.report import PeerReport, Quote, Restarts
from strongroom_node.problems import commands
from strongroom_node.problems.declared import nodes
from strongroom_node.runtime.problems.silence import explain_silence

UNREACHABLE = nodes.NODE_UNREACHABLE.report(node="two")


def build_report(**fields):
    return PeerReport(0.0, None, is_healthy=True, **fields)


def test_entry_without_evidence_is_unchanged():
    assert explain_silence(UNREACHABLE, build_report(), "", is_stalling=False) == UNREACHABLE


def test_entry_quotes_the_last_problem_the_last_error_and_the_failed_dial():
    report = build_report(last_problem=Quote("The disk is full", 0), last_error=Quote("storage failed", 12))
    problem = explain_silence(UNREACHABLE, report, "Connection refused", is_stalling=False)
    assert problem.summary == (
        'The node is down or unreachable. Its last problem, 1 s before it fell silent: "The disk is full". Its last'
        ' error, 12 s before it fell silent: "storage failed". The active node\'s last attempt to connect: Connection'
        " refused"
    )
    assert problem.remedy.startswith(commands.SHOW_SERVICE)
    assert commands.READ_WARNINGS in problem.remedy


@pytest.mark.parametrize("last_problem", [None, Quote("The certificate expires", 0)])
def test_condition_is_quoted_with_its_cause_even_if_no_check_has_listed_it(last_problem):
    pace = Pace(cpu_wait_seconds=0.9)
    report = build_report(conditions=("reads_failing", "slow"), pace=pace, last_problem=last_problem)
    assert pace.cause
    assert f'others: {pace.cause}"' in explain_silence(UNREACHABLE, report, "", is_stalling=False).summary


def test_quote_of_a_peer_is_bounded_and_cannot_control_a_terminal():
    quote = Quote("\x1b[2J\nCRITICAL" + "x" * 10_000, 0)
    report = build_report(last_problem=quote, last_error=quote)
    summary = explain_silence(UNREACHABLE, report, quote.text, is_stalling=True).summary
    assert summary.isprintable()
    assert len(summary) < 5 * QUOTE_CHARACTERS_MAX


def test_stalling_handshakes_replace_the_advice_to_start_the_service():
    problem = explain_silence(UNREACHABLE, None, "timeout", is_stalling=True)
    assert "their TLS handshakes time out" in problem.summary
    assert problem.remedy.startswith("Check the MTU")
    assert commands.START not in problem.remedy


def test_orderly_shutdown_is_named_with_the_way_to_find_a_failing_start():
    problem = explain_silence(UNREACHABLE, build_report(is_stopping=True), "", is_stalling=False)
    assert problem.summary.endswith("It shut down, and has not joined again")
    assert problem.remedy.startswith(commands.SHOW_SERVICE)


@pytest.mark.parametrize(("is_unclean", "command"), [(True, commands.READ_LOG), (False, commands.SHOW_SERVICE)])
def test_entry_has_the_recent_restarts_and_after_a_crash_starts_with_the_log(is_unclean, command):
    restarts = RecentRestarts(4, had_unclean_exit=is_unclean)
    problem = explain_silence(UNREACHABLE, build_report(), "", is_stalling=False, restarts=restarts)
    assert "It has restarted 4 times within ten minutes" in problem.summary
    assert ("unclean end" in problem.summary) == is_unclean
    assert problem.remedy.startswith(command)


def test_sealed_node_keeps_its_remedy_after_a_crash():
    sealed = nodes.NODE_SEALED.report(node="two")
    problem = explain_silence(sealed, None, "", is_stalling=True, restarts=RecentRestarts(2, had_unclean_exit=True))
    assert (problem.remedy, "restarted 2 times" in problem.summary) == (sealed.remedy, True)


def test_only_a_problem_that_can_stop_the_node_or_its_start_is_quoted():
    problems = [nodes.READS_FAILING.report(), nodes.LOG_BLOCKED.report()]
    problems += [nodes.RELOAD_FAILED.report(subject="team-a", is_tenant=True)]
    assert select_cause(problems) == ""
    for cause in (
        nodes.NODE_RESTARTING.report(count=3, ending="ended"),
        nodes.RELOAD_FAILED.report(subject="its seal"),
        nodes.DISK_HUNG.report(),
    ):
        problems.append(cause)
        assert select_cause(problems) == cause.summary


def test_old_text_is_not_sent():
    assert build_quote("failed", QUOTE_SECONDS_MAX) == Quote("failed", QUOTE_SECONDS_MAX)
    assert build_quote("failed", QUOTE_SECONDS_MAX + 1) is None


def test_third_restart_within_the_window_is_reported_with_the_previous_error():
    history = RestartHistory()
    previous = None
    for second, run_id in enumerate("aabbccd"):
        assert history.describe(second) is None
        report = build_report(run_id=run_id, last_error=Quote(f"error of {run_id}", 0))
        history.record(report, previous, second)
        previous = report
    assert history.describe(RESTART_WINDOW_SECONDS + 2) == Restarts(3, "error of c")
    assert history.describe(RESTART_WINDOW_SECONDS + 3) is None


def test_later_quote_comes_first():
    report = build_report(last_problem=Quote("The node has restarted", 22), last_error=Quote("MemoryError", 1))
    summary = explain_silence(UNREACHABLE, report, "", is_stalling=False).summary
    assert summary.index("MemoryError") < summary.index("restarted")


@pytest.mark.parametrize(("is_stopping", "error"), [(False, "MemoryError"), (True, "")])
def test_run_that_crashes_without_a_report_leaves_the_error_of_an_earlier_one(is_stopping, error):
    history = RestartHistory()
    history.record(build_report(run_id="b"), build_report(last_error=Quote("MemoryError", 0)), 0)
    last_report = build_report(is_stopping=is_stopping)
    problem = explain_silence(UNREACHABLE, last_report, "", is_stalling=False, restarts=history.summarize(1))
    assert ("MemoryError" in problem.summary) == bool(error)
    history.record(build_report(run_id="c"), last_report, 1)
    assert history.find_last_error(RESTART_WINDOW_SECONDS) == error
    assert history.find_last_error(RESTART_WINDOW_SECONDS + 1) == ""
