"""The tables of the performance page and of the README, which come from one comparison."""

from collections.abc import Mapping, Sequence
from typing import Any

from benchmarks.macro.cases import AUDITED, PRODUCTION, Case, compute_lead
from benchmarks.macro.peers import LABELS, OURS
from benchmarks.report.sections import Part, Table, describe_conditions
from benchmarks.results import Result

SMALLEST_LEADS = 3
"""How many of the other workloads the page shows."""

Rows = Mapping[Case, dict[str, Any]]


def select_rows(result: Result, cases: Sequence[Case]) -> Rows:
    """Return the rows of those cases that the result has, in the order of `cases`."""
    rows = {Case(**row["case"]): row for row in result["rows"]}
    return {case: rows[case] for case in cases if case in rows}


def list_servers(rows: Rows) -> list[str]:
    """Return the servers that all rows have, starting with ours."""
    return [server for server in LABELS if all(server in row for row in rows.values())]


def tabulate_throughput(result: Result) -> list[Part]:
    """Return the table of requests per second in the production cases, if the result has any."""
    rows = select_rows(result, PRODUCTION)
    servers = list_servers(rows)
    head = ["Requests/s on three nodes with TLS and auditing", *(LABELS[server] for server in servers)]
    lines = [
        [f"`{case.workload}`", *(f"{row[server]['per_second']:,.0f}" for server in servers)]
        for case, row in rows.items()
    ]
    return [Table([head, *lines])] if lines else []


def tabulate_costs(title: str, rows: Rows) -> list[Part]:
    """Return a heading and a table of CPU time and median latency, unless there are no rows."""
    servers = list_servers(rows)
    peers = [LABELS[server] for server in servers if server != OURS]
    lines = [["Request", "Connections", "CPU, µs", *peers, "Lead", "Median, ms", *peers]]
    for case, row in rows.items():
        cpu_times = [f"{row[server]['cpu_us']:,.0f}" for server in servers]
        latencies = [f"{row[server]['p50_us'] / 1000:,.2f}" for server in servers]
        lines.append([f"`{case.workload}`", str(case.connections), *cpu_times, f"{compute_lead(row):.1f}x", *latencies])
    return [f"## {title}", Table(lines)] if rows else []


def select_smallest_leads(result: Result) -> Rows:
    """Return the workloads, in their default configuration, in which a peer comes closest."""
    rows = select_rows(result, [Case(row["case"]["workload"]) for row in result["rows"]])
    cases = sorted((case for case in rows if case.includes_vault), key=lambda case: compute_lead(rows[case]))
    return {case: rows[case] for case in cases[:SMALLEST_LEADS]}


def build_summary(result: Result) -> list[Part]:
    """Return the generated part of the performance page."""
    return [
        describe_conditions(result),
        *tabulate_costs("One node with auditing", select_rows(result, AUDITED)),
        *tabulate_costs("Three nodes with TLS and auditing", select_rows(result, PRODUCTION)),
        *tabulate_throughput(result),
        *tabulate_costs("The smallest leads on one node without auditing", select_smallest_leads(result)),
    ]
