"""The tables of the performance page and of the README, from the results of several benchmarks."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from benchmarks.macro import encryption
from benchmarks.macro.cost import ROWS, WITH_WORKERS
from benchmarks.macro.overload import describe_method, tabulate_means
from benchmarks.macro.peers import LABELS, OURS, THEIRS
from benchmarks.macro.sizes import describe_point
from benchmarks.report.sections import Part, Table, describe_conditions
from benchmarks.results import Result

HEADLINE_TITLES = (
    "Read, 100 per second",
    "Write, saturated",
    "Kubernetes login, one node",
    "Idle single node, private memory",
)


class Cost(NamedTuple):
    """What one kind of work costs each server. `lead` is the ratio of OpenBao's cost to ours."""

    title: str
    ours: str
    theirs: str
    lead: float


def index_rows(result: Result) -> Mapping[str, Any]:
    """Return the figures of each server, by the name of the row."""
    return {row["name"]: row["servers"] for row in result["rows"]}


def list_costs(result: Result) -> Iterator[Cost]:
    """Yield the costs without workers: of each request, then of an idle node."""
    figures = index_rows(result)
    for row in ROWS:
        if not row.compares_workers:
            ours, theirs = figures[row.name][OURS], figures[row.name][THEIRS]
            yield Cost(row.title, f"{ours['cpu_us']:,.0f} µs", f"{theirs['cpu_us']:,.0f} µs", ours["cpu_ratio"])
    for name, title, figure, template in (
        ("idle", "Idle node of three, share of a core", "core_percent", "{:.1f}%"),
        ("node-idle", "Idle single node, share of a core", "core_percent", "{:.1f}%"),
        ("node-idle", "Idle single node, private memory", "private_mib", "{:.0f} MiB"),
    ):
        ours, theirs = figures[name][OURS][figure], figures[name][THEIRS][figure]
        yield Cost(title, template.format(ours), template.format(theirs), theirs / ours)


def tabulate_costs(costs: Iterable[Cost], heading: str = "CPU time per request, or idle cost") -> Table:
    """Return the table of costs, which marks the rows in which OpenBao is cheaper."""
    rows = ([cost.title, cost.ours, cost.theirs, format_lead(cost.lead)] for cost in costs)
    return Table([[heading, "Strongroom", "OpenBao", "Lead"], *rows])


def format_lead(ratio: float) -> str:
    lead = round(ratio, 1)
    return f"{lead}x" if lead >= 1 else f"**{lead}x, behind**"


def tabulate_workers(result: Result) -> list[Part]:
    """Return a heading and the table of one node with and without workers, if the result has both."""
    if not (worker_count := result["method"]["workers"]):
        return []
    figures = index_rows(result)
    lines = [["One node, µs", "No workers", f"`workers = {worker_count}`", "In the main process", "OpenBao"]]
    for row in ROWS:
        if row.compares_workers:
            alone, with_workers, theirs = (figures[row.name][name] for name in (OURS, OURS + WITH_WORKERS, THEIRS))
            cpu_times = alone["cpu_us"], with_workers["cpu_us"], with_workers["core_cpu_us"], theirs["cpu_us"]
            lines.append([row.title, *(f"{cpu_us:,.0f}" for cpu_us in cpu_times)])
    return ["## Workers", Table(lines)]


def build_headline(result: Result, encryption_result: Result | None = None) -> list[Part]:
    """Return the generated part of the README."""
    costs = [cost for cost in list_costs(result) if cost.title in HEADLINE_TITLES]
    if encryption_result:
        ours, theirs = (
            get_encryption_cost(encryption_result, name, encryption.TARGET_SIZE)
            for name in (encryption.CACHE.format(LABELS[OURS]), encryption.HVAC)
        )
        title = (
            "Encrypt 32 bytes, client and server: our client's cached key, or hvac. That client works with OpenBao too"
        )
        costs.append(Cost(title, f"{ours:,.1f} µs", f"{theirs:,.0f} µs", theirs / ours))
    return [tabulate_costs(costs)]


def get_encryption_cost(result: Result, case_name: str, size_name: str) -> float:
    name = encryption.format_figure_name(case_name, size_name)
    return next(row["value"] for row in result["rows"] if row["name"] == name)


def build_encryption_summary(result: Result) -> list[Part]:
    """Return the performance page's section on the benchmark `encryption`."""
    templates = (encryption.SINGLE, encryption.BATCH, encryption.CACHE)
    names = [encryption.HVAC, *(template.format(LABELS[server]) for template in templates for server in (OURS, THEIRS))]
    rows = [
        [name, *(f"{get_encryption_cost(result, name, size_name):,.1f} µs" for size_name in encryption.SIZES)]
        for name in (*names, encryption.BARE)
    ]
    is_busy = result["machine"]["load_before"] > result["machine"]["cores"]
    return [
        "## Encrypting values",
        (
            f"{result['method']['description']} The gain of [batches and the cache](developers/encryption.md) is the "
            'client\'s. `make bench B="encryption report"` rewrites this table.'
        ),
        Table([["CPU time per value", *encryption.SIZES], *rows]),
        describe_conditions(result) + " The machine was busy, which raises the cost of requests most." * is_busy,
    ]


def build_summary(result: Result) -> list[Part]:
    """Return the generated part of the performance page."""
    return [tabulate_costs(list_costs(result)), describe_conditions(result), *tabulate_workers(result)]


def list_size_costs(result: Result) -> Iterator[Cost]:
    """Yield the costs of the batches of 100, of the CLI, and of memory."""
    for row in result["rows"]:
        if row["batch_size"] == 100:
            yield Cost(describe_point(row), f"{row[OURS]:,.0f} µs", f"{row[THEIRS]:,.0f} µs", row["cpu_ratio"])
    for row in result["footprints"]:
        ours, theirs = (f"{row[name]:,.0f} {row['unit']}" for name in (OURS, THEIRS))
        yield Cost(row["title"], ours, theirs, row[THEIRS] / row[OURS])


def build_size_summary(result: Result) -> list[Part]:
    """Return the performance page's section on the benchmark `sizes`."""
    return [
        "## Sizes, batches, the CLI and memory",
        "![CPU time per request on one node, by the size of the value and of the batch](images/sizes.png)",
        tabulate_costs(list_size_costs(result), "One node: CPU time or memory"),
        describe_conditions(result),
    ]


def build_job_summary(result: Result) -> list[Part]:
    """Return the performance page's section on the benchmark `jobs`."""
    shared = [["Job", "Size", "Strongroom", "OpenBao", "Lead"]]
    bounded = [["Job", "Size", "Strongroom", "Compared with", "Its cost", "Lead"]]
    for row in result["rows"]:
        ours, theirs = (f"{row[name]:,} ms" for name in (OURS, THEIRS))
        if row["bound"]:
            bounded.append([row["title"], row["size"], ours, row["bound"], theirs, f"{row['lead']:.2f}x"])
        else:
            shared.append([row["title"], row["size"], ours, theirs, format_lead(row["lead"])])
    return [
        "## Whole jobs",
        (
            "Each side is one Raft node with TLS and a file audit device. A figure is the CPU time of the server and the "
            "command together, or the wall time if the client is 20 ms away. "
            '`make bench B="jobs report"` rewrites these tables, and [the results](../benchmarks/results/README.md#whole-jobs) '
            "show how each job grows, and how long it delays another client."
        ),
        Table(shared),
        "OpenBao lacks the following jobs. Each is compared with the nearest work that it can do, or with a lower bound.",
        Table(bounded),
        describe_conditions(result),
    ]


def build_overload_summary(result: Result) -> list[Part]:
    """Return the performance page's section on the benchmark `overload`."""
    return [
        "## Overload",
        describe_method(**result["method"]),
        Table(tabulate_means(result["rows"])),
        "The design page lists the [limits of overload control](design/requests.md#limits-of-overload-control).",
        describe_conditions(result),
    ]


def build_postgresql_summary(result: Result) -> list[Part]:
    """Return the performance page's section on the benchmark `postgresql`."""
    costs = [
        Cost(row["title"], f"{row[OURS]['cpu_us']:,.0f} µs", f"{row[THEIRS]['cpu_us']:,.0f} µs", row["cpu_ratio"])
        for row in result["rows"]
    ]
    ours, theirs = (result["failovers"][name]["median_ms"] for name in (OURS, THEIRS))
    costs.append(Cost("Failover after a kill, median", f"{ours:,.0f} ms", f"{theirs:,.0f} ms", theirs / ours))
    return [
        "## PostgreSQL storage",
        (
            'The CPU time includes that of the database. Strongroom has `ha_storage "consul"`, and OpenBao its own lock '
            'in PostgreSQL. `make bench B="postgresql report"` rewrites this table.'
        ),
        tabulate_costs(costs, "CPU time per request, or time without writes"),
        describe_conditions(result),
    ]
