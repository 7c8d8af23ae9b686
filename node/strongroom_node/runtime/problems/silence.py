"""Add the remaining evidence to the entry of a silent member. No I/O."""

from typing import Final

from msgspec.structs import replace

from strongroom_cluster.health.conditions import Condition
from strongroom_node.ha.peers.last_words import NO_RESTARTS, RecentRestarts, clean_quote
from strongroom_node.ha.peers.report import PeerReport, Quote
from strongroom_node.problems import commands
from strongroom_node.problems.declared import database, nodes
from strongroom_node.problems.listing import order_problems
from strongroom_node.problems.problem import Problem
from strongroom_node.runtime.problems.node import report_conditions

_SYMPTOMS: Final = {Condition.READS_FAILING, Condition.FORWARDING_FAILING, Condition.SITE_UNCONFIRMED}
_QUOTE_REMEDY: Final = f"{commands.READ_WARNINGS} on its host has the details of what it last reported."
_HANDSHAKE_REMEDY: Final = (
    f"Check the MTU: {commands.TEST_LINK} between the hosts must get a response or an error. If it gets neither, lower"
    f" the MTU, or let the firewalls pass ICMP. Otherwise, {commands.SHOW_SERVICE} on its host shows its latest errors."
)


def explain_silence(
    problem: Problem,
    report: PeerReport | None,
    dial_error: str,
    *,
    is_stalling: bool,
    restarts: RecentRestarts = NO_RESTARTS,
) -> Problem:
    """Add a member's recent restarts, its last report, and this node's last error in reaching it.

    `is_stalling` means that the member's process responds, unlike a paused or hung one, but completes no handshake.
    A node that lacks memory does that too, so it suggests the MTU only if the node has not recently crashed.
    """
    is_unreachable = problem.code == nodes.NODE_UNREACHABLE.code
    quotes = [] if report is None else _list_quotes(report)
    if restarts.last_error and report is not None and not (report.last_error or report.is_stopping):
        quotes.append(f'The last error of an earlier run: "{restarts.last_error}"')
    evidence = [*quotes]
    if is_unreachable and report is not None and report.is_stopping:
        evidence.append("It shut down, and has not joined again")
    if is_unreachable and is_stalling and not restarts.had_unclean_exit:
        evidence.append("It still accepts connections, but their TLS handshakes time out, as with a wrong MTU")
        problem = replace(problem, remedy=_HANDSHAKE_REMEDY)
    if is_unreachable and dial_error:
        evidence.append(f"The active node's last attempt to connect: {clean_quote(dial_error)}")
    problem = add_restarts(problem, restarts)
    remedy = f"{problem.remedy} {_QUOTE_REMEDY}" if quotes else problem.remedy
    return replace(problem, summary=". ".join([problem.summary, *evidence]), remedy=remedy)


def add_restarts(problem: Problem, restarts: RecentRestarts) -> Problem:
    """Add a silent member's recent restarts to its entry. After a crash, the remedy starts with finding its reason.

    A sealed node and one that disagrees with its database keep their remedy, because they would not serve anyway.
    """
    if not restarts.count:
        return problem
    times = "once" if restarts.count == 1 else f"{restarts.count} times"
    summary = f"{problem.summary}. It has restarted {times} within ten minutes"
    if not restarts.had_unclean_exit:
        return replace(problem, summary=summary)
    has_own_cause = problem.code in {nodes.NODE_SEALED.code, database.DATABASE_DIVERGED.code}
    remedy = problem.remedy if has_own_cause else f"{nodes.NODE_RESTARTING.remedy} {problem.remedy}"
    return replace(problem, summary=f"{summary}, most recently after an unclean end", remedy=remedy)


def _list_quotes(report: PeerReport) -> list[str]:
    """Fall back on the conditions, which are fresher than the list of problems."""
    details = {Condition.SLOW.value: report.pace.cause if report.pace else ""}
    conditions = order_problems(report_conditions(set(report.conditions) - _SYMPTOMS, details))
    is_condition_better = report.last_problem is None or Condition.SLOW in report.conditions
    problem = Quote(conditions[0].summary, 0) if conditions and is_condition_better else report.last_problem
    quotes = [(kind, quote) for kind, quote in (("problem", problem), ("error", report.last_error)) if quote]
    return [
        f'Its last {kind}, {max(quote.age_seconds, 1)} s before it fell silent: "{clean_quote(quote.text)}"'
        for kind, quote in sorted(quotes, key=lambda each: each[1].age_seconds)
    ]
