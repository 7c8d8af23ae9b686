"""The sections of the report, for both Markdown and HTML. Every number comes from a result file."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from benchmarks.macro.cases import ALL_WORKLOADS, CLOSED, OPEN, Case, get_cpu_target
from benchmarks.macro.peers import OURS, THEIRS, VAULT
from benchmarks.macro.sizes import describe_point
from benchmarks.results import Result

STALL_ROWS_SHOWN = 15


@dataclass(frozen=True, slots=True)
class Table:
    """A table whose first row holds the headings."""

    rows: Sequence[Sequence[str]]


@dataclass(frozen=True, slots=True)
class Plot:
    """A reference to a plot of `plots`."""

    name: str
    title: str


Part = str | Table | Plot


@dataclass(frozen=True, slots=True)
class Section:
    """Paragraphs, tables and plots under one heading."""

    title: str
    parts: Sequence[Part]


def describe_conditions(result: Result) -> str:
    machine, versions = result["machine"], result["versions"]
    peer = f", OpenBao {versions['openbao']}" if "openbao" in versions else ""
    peer += f", Vault {result['method'][VAULT]}" if VAULT in result["method"] else ""
    return (
        f"Measured {result['date']} at commit {versions['commit']} on {machine['cpu']}, {machine['cores']} cores, "
        f"{machine['memory_gib']} GiB, load average {machine['load_before']} at the start; Linux {machine['kernel']}, "
        f"Python {machine['python']}{peer}."
    )


def list_missed_targets(result: Result) -> list[Part]:
    if not result["missed"]:
        return []
    return [Table([["Missed targets"], *([line] for line in result["missed"])])]


# --- comparison with OpenBao -------------------------------------------------------------------------


def report_comparison(result: Result) -> list[Part]:
    rows = [(Case(**row["case"]), row) for row in result["rows"]]
    parts: list[Part] = [
        f"{describe_conditions(result)} The benchmark `cost` covers the production configuration.",
        Plot("cpu", "CPU time per request"),
        tabulate_closed_loop([(case, row) for case, row in rows if not case.is_production]),
    ]
    if any(case.loop == OPEN for case, _ in rows):
        parts += [
            "Latency at a constant rate of half of OpenBao's throughput, measured from each request's scheduled time:",
            Plot("latency", "99th percentile latency"),
            tabulate_open_loop(rows),
        ]
    if result["footprints"]:
        parts += ["Memory of an idle node, and its startup time:", tabulate_footprints(result["footprints"])]
    return [*parts, *list_missed_targets(result)]


def format_latencies(*servers: Mapping[str, float]) -> list[str]:
    """Format the servers' medians, then their 99th percentiles, in milliseconds."""
    return [f"{figures[name] / 1000:,.2f}" for name in ("p50_us", "p99_us") for figures in servers]


def tabulate_closed_loop(rows: Sequence[tuple[Case, dict[str, Any]]]) -> Table:
    head = ["", "CPU us", "OpenBao", "CPU ratio", "target", "requests/s", "OpenBao", "speedup"]
    lines = [[*head, "p50 ms", "OpenBao", "p99 ms", "OpenBao"]]
    for case, row in rows:
        if case.loop != CLOSED:
            continue
        ours, theirs, target = row["strongroom"], row["openbao"], get_cpu_target(case)
        cells = [f"{ours['cpu_us']:,.0f}", f"{theirs['cpu_us']:,.0f}", f"{row['cpu_ratio']:.1f}x"]
        cells += [f"{target:g}x" if target else ""]
        cells += [f"{ours['per_second']:,.0f}", f"{theirs['per_second']:,.0f}", f"{row['speed_ratio']:.1f}x"]
        cells += format_latencies(ours, theirs)
        lines.append([str(case), *cells])
    return Table(lines)


def report_vault_comparison(result: Result) -> list[Part]:
    lines = [["Vault", "CPU us", "our CPU ratio", "requests/s", "our speedup", "p50 ms", "p99 ms"]]
    for row in result["rows"]:
        if vault := row.get(VAULT):
            cells = [f"{vault['cpu_us']:,.0f}", f"{vault['cpu_ratio']:.1f}x"]
            cells += [f"{vault['per_second']:,.0f}", f"{vault['speed_ratio']:.1f}x", *format_latencies(vault)]
            lines.append([str(Case(**row["case"])), *cells])
    return ["This is Vault's community edition, whose standbys forward every request.", Table(lines)]


def tabulate_open_loop(rows: Sequence[tuple[Case, dict[str, Any]]]) -> Table:
    lines = [["", "requests/s", "p50 ms", "OpenBao", "p99 ms", "OpenBao"]]
    for case, row in rows:
        if case.loop == OPEN:
            times = format_latencies(row[OURS], row["openbao"])
            lines.append([str(replace(case, loop=CLOSED)), f"{row['openbao']['per_second']:,.0f}", *times])
    return Table(lines)


def tabulate_footprints(footprints: Sequence[dict[str, Any]]) -> Table:
    lines = [["", "resident MiB", "startup s"]]
    for footprint in footprints:
        name = f"{footprint['peer']}, one of {footprint['nodes']}" if footprint["nodes"] > 1 else footprint["peer"]
        startup = f"{footprint['start_seconds']:.1f}" if "start_seconds" in footprint else ""
        lines.append([name, f"{footprint['resident_mib']:.0f}", startup])
    return Table(lines)


def report_cost(result: Result) -> list[Part]:
    lines = [["", "server", "requests/s", "p50 ms", "p99 ms"]]
    lines += [
        [str(Case(**row["case"])), server, f"{figures['per_second']:,.0f}", *format_latencies(figures)]
        for row in result["rows"]
        if "case" in row
        for server, figures in row["servers"].items()
    ]
    text = "`docs/performance.md` has the CPU times of this run, and its machine."
    return [text, Table(lines), *list_missed_targets(result)]


def report_sizes(result: Result) -> list[Part]:
    lines = [["", "Strongroom, CPU us", "OpenBao, CPU us", "lead", "range of the rounds"]]
    for row in result["rows"]:
        costs = (f"{row[name]:,.0f}" for name in (OURS, THEIRS))
        spread = "{:.1f} to {:.1f}".format(*row["cpu_ratios"])
        lines.append([describe_point(row), *costs, f"{row['cpu_ratio']:.1f}x", spread])
    text = "`docs/performance.md` has the plot of this run, its memory and its machine."
    return [text, Table(lines), *list_missed_targets(result)]


# --- the others --------------------------------------------------------------------------------------


def report_jobs(result: Result) -> list[Part]:
    lines = [["", "size", "other size", "its ms", "growth", "longest read, ms"]]
    for row in result["rows"]:
        cells = [f"{row['other_size']:,}", f"{row['other_ms']:,}", f"{row['growth']:.2f}", f"{row['stall_ms']:,}"]
        lines.append([row["title"], row["size"], *cells])
    text = (
        "`docs/performance.md` has the costs at the first size, and the machine. Growth is the cost per item at the larger "
        "size, divided by that at the smaller one. The longest read is another client's, during the job at its larger size."
    )
    return [text, Table(lines), *list_missed_targets(result)]


def report_profile(result: Result) -> list[Part]:
    names = [row["workload"] for row in result["rows"]]
    steps = list(dict.fromkeys(step for row in result["rows"] for step in row["steps_us"]))
    lines = [["CPU us per request", *names]]
    lines += [[step, *(f"{row['steps_us'].get(step, 0):.1f}" for row in result["rows"])] for step in steps]
    lines.append(["total", *(f"{row['cpu_us']:.0f}" for row in result["rows"])])
    floor = [["Baseline, measured in the same run", "CPU us"]]
    floor += [[baseline["part"], f"{baseline['cpu_us']:.1f}"] for baseline in result["floors"]]
    return [
        "The steps of a request, in order. Time in the storage layer and in libraries counts toward the calling step.",
        Plot("steps", "CPU time of each step"),
        Table(lines),
        "The minimum cost for any server:",
        Table(floor),
    ]


def report_microbenchmarks(result: Result) -> list[Part]:
    lines = [["", "CPU us", "budget"]]
    lines += [
        [row["part"], f"{row['cpu_us']:,.1f}", f"{row['budget_us']:g}" if row["budget_us"] else ""]
        for row in result["rows"]
    ]
    return [Table(lines)]


def report_scaling(result: Result) -> list[Part]:
    lines = [["", "write, CPU us", "read, CPU us", "startup s", "resident MiB", "disk MiB"]]
    for row in result["rows"]:
        reads = ", ".join(f"{name} {cpu_us:.0f}" for name, cpu_us in row["read_cpu_us"].items())
        cells = [f"{row['start_seconds']:.1f}", f"{row['resident_mib']:,}", f"{row['disk_mib']:,}"]
        lines.append([f"{row['count']:,} {row['kind']}", f"{row['write_cpu_us']:.0f}", reads, *cells])
    return [Plot("scale", "Cost as the store grows"), Table(lines), *list_missed_targets(result)]


def report_failover(result: Result) -> list[Part]:
    lines = [["three nodes", "secrets", "median ms", "max ms", "failovers"]]
    lines += [
        [row["peer"], f"{row['secrets']:,}", f"{row['median_ms']:.0f}", f"{row['max_ms']:.0f}", str(row["times"])]
        for row in result["rows"]
    ]
    leases = f"{result['method']['leases']:,}"
    text = f"Time from SIGKILL of the active node to the first acknowledged write, with {leases} leases stored:"
    return [text, Table(lines), *list_missed_targets(result)]


def report_postgresql(result: Result) -> list[Part]:
    costs = [["", "server", "CPU us", "in the database", "requests/s", "p50 ms", "p99 ms"]]
    for row in result["rows"]:
        for name in (OURS, THEIRS):
            cells = [f"{row[name][figure]:,.0f}" for figure in ("cpu_us", "database_cpu_us", "per_second")]
            costs.append([row["title"], name, *cells, *format_latencies(row[name])])
    failovers = [["SIGKILL to the first acknowledged write", "median ms", "max ms", "failovers"]]
    for name, row in result["failovers"].items():
        failovers.append([name, *(f"{row[figure]:,.0f}" for figure in ("median_ms", "max_ms", "times"))])
    return [describe_conditions(result), Table(costs), Table(failovers), *list_missed_targets(result)]


def report_round_trips(result: Result) -> list[Part]:
    rates = result["method"]["rates"]
    lines = [["server", "round trip ms", *(f"{kind.replace('_', ' on ')}, {rate}/s" for kind, rate in rates.items())]]
    for row in result["rows"]:
        latencies = [f"{row[kind]['p50_ms']:.0f}; {row[kind]['p99_ms']:.0f}" for kind in rates]
        lines.append([row["server"], str(row["round_trip_ms"]), *latencies])
    text = (
        f"Median and p99 latency in ms on {result['method']['nodes']} nodes. OpenBao reads without contacting a quorum:"
    )
    return [text, Table(lines), *list_missed_targets(result)]


def report_storm(result: Result) -> list[Part]:
    lines = [["", "p50 ms", "p99 ms"]]
    lines += [
        [name, *(f"{row[percentile] / 1000:.2f}" for percentile in ("p50_us", "p99_us"))]
        for name, row in result["reads"].items()
    ]
    text = f"Read latency at a constant rate, alone and while {result['method']['callers']} clients continuously log in with passwords:"
    return [text, Table(lines), *list_missed_targets(result)]


def report_soak(result: Result) -> list[Part]:
    rows, method = result["rows"], result["method"]
    names = ("cpu_us", "p99_us", "anonymous_mib", "descriptors", "disk_mib")
    lines = [["", "first sample", "middle", "last"]]
    lines += [[name, *(f"{rows[at][name]:g}" for at in (0, len(rows) // 2, -1))] for name in names]
    total = sum(row["requests"] for row in rows)
    text = f"{method['minutes']:g} minutes, {total:,} requests, {sum(row['bad'] for row in rows)} errors."
    return [text, Table(lines), *list_missed_targets(result)]


def report_certificates(result: Result) -> list[Part]:
    rows = [(Case(**row["case"]), row) for row in result["rows"]]
    return [tabulate_closed_loop(rows), *list_missed_targets(result)]


def tabulate_figures(result: Result) -> list[Part]:
    lines = [["", "measured", "target"]]
    for row in result["rows"]:
        value, target = row["value"], row["at most"]
        shown = f"{value:,}" if isinstance(value, int) else f"{value:,.2f}"
        lines.append([row["name"], shown, f"{target:,g}" if target else ""])
    return [result["method"]["description"], Table(lines), *list_missed_targets(result)]


def report_stalls(result: Result) -> list[Part]:
    """Tabulate the largest figures, and every other one that misses its target."""
    rows = sorted(result["rows"], key=lambda row: row["value"], reverse=True)
    worst_rows = [row for rank, row in enumerate(rows) if rank < STALL_ROWS_SHOWN or row["name"] in result["missed"]]
    note = f"These are the longest stalls, and all that miss their target. `stalls.json` has all {len(rows)} figures."
    description, *tables = tabulate_figures({**result, "rows": worst_rows})
    return [description, note, *tables]


def report_credentials(result: Result) -> list[Part]:
    return [tabulate_users(result["method"], result["row"]), *list_missed_targets(result)]


def tabulate_users(method: dict[str, Any], row: dict[str, Any]) -> Table:
    peers = ("strongroom", "openbao", "postgresql")
    creation_times = [f"{row[f'{peer}_creds_ms']:.1f}" for peer in peers]
    revocation_times = [f"{row[f'{peer}_gone_seconds']:.1f}" for peer in peers[:2]]
    return Table(
        [
            ["PostgreSQL users", "strongroom", "OpenBao", "PostgreSQL alone"],
            ["create one, ms", *creation_times],
            [f"revoke {method['leases']:,} with their token, s", *revocation_times, ""],
        ]
    )


def report_overload(result: Result) -> list[Part]:
    names = ("pair", "capacity", "rate", "offered", "served")
    lines = [["Writes a second", "server", *names]]
    lines += [[row["load"], row["server"], *(f"{row[name]:,.0f}" for name in names)] for row in result["rows"]]
    return ["`docs/performance.md` has the method of this run, and its machine.", Table(lines)]


KINDS: Sequence[tuple[str, str, Callable[[Result], list[Part]]]] = (
    ("compare", "Comparison with OpenBao", report_comparison),
    ("cost", "Cost from idle to saturated", report_cost),
    ("sizes", "Sizes and batches", report_sizes),
    ("jobs", "Whole jobs", report_jobs),
    ("certificates", "PKI comparison with OpenBao", report_certificates),
    ("databases", "Dynamic database credentials", report_credentials),
    ("profile", "CPU profile", report_profile),
    ("scale", "Scaling", report_scaling),
    ("failover", "Failover", report_failover),
    ("postgresql", "PostgreSQL storage", report_postgresql),
    ("overload", "Overload", report_overload),
    ("round-trips", "Latency between distant nodes", report_round_trips),
    ("storm", "Reads during a login storm", report_storm),
    ("soak", "Soak test", report_soak),
    ("churn", "Soak test with constant data", report_soak),
    ("micro", "Microbenchmarks", report_microbenchmarks),
)


def describe_origin(result: Result) -> list[Part]:
    """Return a result's command, date and commit."""
    return [f"`{result['command']}`, {result['date']}, commit {result['versions']['commit']}."]


def build_sections(latest: Mapping[str, Result]) -> list[Section]:
    """Build a section for the latest result of each kind."""
    comparison = latest["compare"]
    kinds = [(latest[kind], title, build) for kind, title, build in KINDS if kind in latest]
    if any(VAULT in row for row in comparison["rows"]):
        kinds.insert(1, (comparison, "Comparison with Vault", report_vault_comparison))
    kinds += [
        (result, result["title"], report_stalls if kind == "stalls" else tabulate_figures)
        for kind, result in sorted(latest.items())
        if "title" in result
    ]
    details = [Section(title, [*describe_origin(result), *build(result)]) for result, title, build in kinds]
    workloads = [["workload", "request"], *([workload.name, workload.summary] for workload in ALL_WORKLOADS.values())]
    return [*details, Section("Workloads", [Table(workloads)])]
