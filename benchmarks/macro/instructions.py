"""Count the instructions per request on one node, and check them against the budget. Other load does not affect them.

Work that the node does by the clock is left out, except for the delivery of audit records.
"""

import argparse
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.macro import budget
from benchmarks.macro.callgrind import BURST_REQUESTS, CountedNode, run_counted_node
from benchmarks.macro.cases import ALL_WORKLOADS
from benchmarks.macro.peers import add_configuration_option
from benchmarks.macro.source_tree import export_commit
from benchmarks.results import PROJECT

AUDIT, LONE, STANDBY = VARIANTS = ("audit", "lone", "standby")
"""What may follow a workload after `+`: a file audit device, one request at a time, and a standby instead of the leader."""


def parse_case(case: str) -> tuple[str, list[str]]:
    """Split a case into its workload and its variants."""
    workload, *variants = case.split("+")
    return workload, variants


def is_known_case(case: str) -> bool:
    workload, variants = parse_case(case)
    return workload in ALL_WORKLOADS and set(variants) <= set(VARIANTS)


def parse_options(arguments: Sequence[str]) -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(prog="instructions", description=__doc__)
    parser.add_argument(
        "cases",
        nargs="*",
        metavar="WORKLOAD",
        help=f"one of {', '.join(ALL_WORKLOADS)}; append any of +{', +'.join(VARIANTS)}; default: those with a budget",
    )
    parser.add_argument("--commit", help="count the server of this commit instead of the working tree")
    parser.add_argument("--keep", metavar="FILE", help="leave FILE.WORKLOAD for callgrind_annotate")
    parser.add_argument("--set-budget", action="store_true", help=f"write the counts to {budget.FILE.name}")
    add_configuration_option(parser)
    options = parser.parse_args(arguments)
    if unknown := [case for case in options.cases if not is_known_case(case)]:
        parser.error(f"no such workload: {', '.join(unknown)}")
    if options.set_budget and (options.commit or options.configure):
        parser.error("the budget is for the working tree in its default configuration")
    return options


def group_by_role(cases: Sequence[str]) -> dict[bool, list[str]]:
    """Group the cases by whether they run on a standby."""
    groups: dict[bool, list[str]] = {}
    for case in cases:
        groups.setdefault(STANDBY in parse_case(case)[1], []).append(case)
    return groups


def count_cases(node: CountedNode, cases: Sequence[str]) -> Iterator[tuple[str, float]]:
    """Yield each case with its instructions per request, the audited cases last."""
    workloads = dict.fromkeys(parse_case(case)[0] for case in cases)
    requests = {workload: node.prepare_workload(workload) for workload in workloads}
    node.start_counting()
    is_audited = False
    for case in sorted(cases, key=lambda case: AUDIT in parse_case(case)[1]):
        workload, variants = parse_case(case)
        if AUDIT in variants and not is_audited:
            node.peer.enable_audit()
            is_audited = True
        connections = 1 if LONE in variants else BURST_REQUESTS
        yield case, node.count_instructions(requests[workload], is_audited=is_audited, connections=connections)


def main(arguments: Sequence[str]) -> int:
    options = parse_options(arguments)
    if shutil.which("callgrind_control") is None:
        raise SystemExit("valgrind is missing; install the package of that name")
    committed, platform = budget.load_budget(), budget.describe_platform()
    limits = {} if options.commit or options.configure or options.set_budget else committed.instructions
    if limits and platform != committed.platform:
        print(f"The budget is NOT CHECKED: it holds for {committed.platform}, and this is {platform}.")
        limits = {}
    counts: dict[str, float] = {}
    with tempfile.TemporaryDirectory(prefix="strongroom-instructions-") as name:
        folder = Path(name)
        source = export_commit(options.commit, folder / "source") if options.commit else PROJECT
        for is_standby, cases in group_by_role(options.cases or list(committed.instructions)).items():
            node_folder = folder / (STANDBY if is_standby else "leader")
            with run_counted_node(source, node_folder, options.configure, is_standby=is_standby) as node:
                for case, count in count_cases(node, cases):
                    counts[case] = count
                    print(budget.format_count(case, count, limits.get(case)), flush=True)
                    if options.keep:
                        shutil.copy(node.last_profile, f"{options.keep}.{case}")
    if options.set_budget:
        budget.save_budget(committed.replace_counts(platform, counts))
    if exceeded := budget.find_exceeded(counts, limits):
        raise SystemExit(
            f"More than {budget.TOLERANCE:.0%} over budget: {', '.join(exceeded)}. Remove the added cost, or raise the"
            " budget with `make instructions ARGS=--set-budget` and give the reason in the commit message."
        )
    return 0
