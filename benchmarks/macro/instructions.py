"""Count the instructions per request on one node, and check them against the budget. Other load does not affect them.

Work that the node does by the clock is left out, except for the delivery of audit records.
"""

import argparse
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.macro import budget
from benchmarks.macro.callgrind import CountedNode, run_counted_node
from benchmarks.macro.cases import ALL_WORKLOADS
from benchmarks.macro.peers import add_configuration_option

REPOSITORY = Path(__file__).parents[2]
AUDIT_SUFFIX = "+audit"


def parse_options(arguments: Sequence[str]) -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(prog="instructions", description=__doc__)
    parser.add_argument(
        "cases",
        nargs="*",
        metavar="WORKLOAD",
        help=f"one of {', '.join(ALL_WORKLOADS)}; append {AUDIT_SUFFIX} for a file audit device; default: those with a budget",
    )
    parser.add_argument("--commit", help="count the server of this commit instead of the working tree")
    parser.add_argument("--keep", metavar="FILE", help="leave FILE.WORKLOAD for callgrind_annotate")
    parser.add_argument("--set-budget", action="store_true", help=f"write the counts to {budget.FILE.name}")
    add_configuration_option(parser)
    options = parser.parse_args(arguments)
    if unknown := [case for case in options.cases if case.removesuffix(AUDIT_SUFFIX) not in ALL_WORKLOADS]:
        parser.error(f"no such workload: {', '.join(unknown)}")
    if options.set_budget and (options.commit or options.configure):
        parser.error("the budget is for the working tree in its default configuration")
    return options


def export_commit(commit: str, folder: Path) -> Path:
    """Write the files of a commit to a new folder and return it. Its server runs with the installed dependencies."""
    archive = subprocess.run(["git", "-C", REPOSITORY, "archive", commit], stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        raise SystemExit(f"cannot export the commit {commit}")
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder


def count_cases(node: CountedNode, cases: Sequence[str]) -> Iterator[tuple[str, float]]:
    """Yield each case with its instructions per request, the audited cases last."""
    workloads = dict.fromkeys(case.removesuffix(AUDIT_SUFFIX) for case in cases)
    requests = {workload: node.prepare_workload(workload) for workload in workloads}
    audited_cases = [case for case in cases if case.endswith(AUDIT_SUFFIX)]
    node.start_counting()
    for case in cases:
        if case not in audited_cases:
            yield case, node.count_instructions(requests[case], is_audited=False)
    if audited_cases:
        node.peer.enable_audit()
    for case in audited_cases:
        yield case, node.count_instructions(requests[case.removesuffix(AUDIT_SUFFIX)], is_audited=True)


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
        source = export_commit(options.commit, folder / "source") if options.commit else REPOSITORY
        with run_counted_node(source, folder, options.configure) as node:
            for case, count in count_cases(node, options.cases or list(committed.instructions)):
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
