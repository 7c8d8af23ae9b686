"""Add the remaining evidence to the entry of a silent member. No I/O."""

from typing import Final

from msgspec.structs import replace

from strongroom_cluster.health.conditions import Condition
from strongroom_node.ha.peers.last_words import clean_quote
from strongroom_node.ha.peers.report import PeerReport, Quote
from strongroom_node.problems.declared import nodes
from strongroom_node.problems.listing import order_problems
from strongroom_node.problems.problem import Problem
from strongroom_node.runtime.problems.node import report_conditions

_SYMPTOMS: Final = {Condition.READS_FAILING, Condition.FORWARDING_FAILING, Condition.SITE_UNCONFIRMED}
_QUOTE_REMEDY: Final = (
    'Correct what the node last reported; "journalctl -u strongroom -p err" as root on its host has the details.'
)
_START_REMEDY: Final = 'If it does not start, "strongroom-diagnose" as root on its host says why.'
_HANDSHAKE_REMEDY: Final = (
    'Check the MTU: "ping -M do -s 1472 HOST" between the hosts must get a response or an error. Lower the MTU, or let'
    " the firewalls pass ICMP."
)


def explain_silence(
    problem: Problem, report: PeerReport | None, dial_error: str, *, is_stalling: bool, earlier_error: str = ""
) -> Problem:
    """Quote a member's last report, and this node's last error in reaching it.

    `is_stalling` means that the member's process responds, unlike a paused or hung one, but completes no handshake.
    """
    quotes = [] if report is None else _list_quotes(report)
    if earlier_error and report is not None and not (report.last_error or report.is_stopping):
        quotes.append(f'The last error of an earlier run: "{earlier_error}"')
    evidence = [*quotes]
    remedy = f"{_QUOTE_REMEDY} {problem.remedy}" if quotes else problem.remedy
    if report is not None and report.is_stopping and problem.code != nodes.NODE_SEALED.code:
        evidence.append("It shut down, and has not joined again")
        remedy = f"{remedy} {_START_REMEDY}"
    if is_stalling:
        evidence.append("It still accepts connections, but their TLS handshakes time out, as with a wrong MTU")
        remedy = f"{_QUOTE_REMEDY} {_HANDSHAKE_REMEDY}" if quotes else _HANDSHAKE_REMEDY
    if dial_error and problem.code != nodes.NODE_SEALED.code:
        evidence.append(f"The active node's last attempt to connect: {clean_quote(dial_error)}")
    return replace(problem, summary=". ".join([problem.summary, *evidence]), remedy=remedy)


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
