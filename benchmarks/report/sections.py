"""What the report says: sections made of results, the same for the Markdown and the HTML page. No number is typed."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from benchmarks.macro.cases import CLOSED, EVERY, OPEN, Case, cpu_wanted
from benchmarks.results import Result, newest


@dataclass(frozen=True, slots=True)
class Table:
    """Its first row has the headings."""

    rows: Sequence[Sequence[str]]


@dataclass(frozen=True, slots=True)
class Plot:
    """The name of one that `plots` draws."""

    name: str
    title: str


Part = str | Table | Plot


@dataclass(frozen=True, slots=True)
class Section:
    """Paragraphs, tables and plots under one heading."""

    title: str
    parts: Sequence[Part]


def conditions(result: Result) -> str:
    machine, versions = result["machine"], result["versions"]
    peer = f", OpenBao {versions['openbao']}" if "openbao" in versions else ""
    return (
        f"Measured {result['date']} at commit {versions['commit']} on {machine['cpu']}, {machine['cores']} cores, "
        f"{machine['memory_gib']} GiB, load average {machine['load_before']} at the start; Linux {machine['kernel']}, "
        f"Python {machine['python']}{peer}."
    )


def promises(result: Result) -> list[Part]:
    if not result["missed"]:
        return ["All targets were met."]
    return [Table([["Missed targets"], *([line] for line in result["missed"])])]


# --- beside OpenBao ----------------------------------------------------------------------------------


def compared(result: Result) -> list[Part]:
    rows = [(Case(**row["case"]), row) for row in result["rows"]]
    parts: list[Part] = [conditions(result), Plot("cpu", "CPU time per request"), closed_table(rows)]
    if any(case.loop == OPEN for case, _ in rows):
        parts += [
            "Latency at a constant rate of half of OpenBao's throughput, measured from each request's scheduled time:",
            Plot("latency", "99th percentile latency"),
            open_table(rows),
        ]
    if result["footprints"]:
        parts += ["Resource use of an idle node, and its startup time:", footprints(result["footprints"])]
    return [*parts, *promises(result)]


def closed_table(rows: Sequence[tuple[Case, dict[str, Any]]]) -> Table:
    head = ["", "CPU us", "OpenBao", "CPU ratio", "target", "requests/s", "OpenBao", "speedup", "p99 ms", "OpenBao"]
    lines = [head]
    for case, row in rows:
        if case.loop != CLOSED:
            continue
        ours, theirs, wanted = row["strongroom"], row["openbao"], cpu_wanted(case)
        cells = [f"{ours['cpu_us']:,.0f}", f"{theirs['cpu_us']:,.0f}", f"{row['cpu_ratio']:.1f}x"]
        cells += [f"{wanted:g}x" if wanted else ""]
        cells += [f"{ours['per_second']:,.0f}", f"{theirs['per_second']:,.0f}", f"{row['speed_ratio']:.1f}x"]
        cells += [f"{ours['p99_us'] / 1000:.1f}", f"{theirs['p99_us'] / 1000:.1f}"]
        lines.append([str(case), *cells])
    return Table(lines)


def open_table(rows: Sequence[tuple[Case, dict[str, Any]]]) -> Table:
    lines = [["", "requests/s", "p50 ms", "OpenBao", "p99 ms", "OpenBao"]]
    for case, row in rows:
        if case.loop == OPEN:
            times = [
                f"{row[peer][name] / 1000:.2f}" for name in ("p50_us", "p99_us") for peer in ("strongroom", "openbao")
            ]
            lines.append([str(replace(case, loop=CLOSED)), f"{row['openbao']['per_second']:,.0f}", *times])
    return Table(lines)


def footprints(found: Sequence[dict[str, Any]]) -> Table:
    lines = [["", "CPU, share of a core", "resident MiB", "startup s"]]
    for one in found:
        name = f"{one['peer']}, one of {one['nodes']}" if one["nodes"] > 1 else one["peer"]
        lines.append(
            [name, f"{one['idle_core_share']:.1%}", f"{one['resident_mib']:.0f}", f"{one['start_seconds']:.1f}"]
        )
    return Table(lines)


# --- the others --------------------------------------------------------------------------------------


def profiled(result: Result) -> list[Part]:
    names = [row["workload"] for row in result["rows"]]
    steps = list(dict.fromkeys(step for row in result["rows"] for step in row["steps_us"]))
    lines = [["CPU us per request", *names]]
    lines += [[step, *(f"{row['steps_us'].get(step, 0):.1f}" for row in result["rows"])] for step in steps]
    lines.append(["total", *(f"{row['cpu_us']:.0f}" for row in result["rows"])])
    floor = [["Baseline, measured in the same run", "CPU us"]]
    floor += [[one["part"], f"{one['cpu_us']:.1f}"] for one in result["floors"]]
    return [
        conditions(result),
        "The steps of a request, in order. Time in the storage layer and in libraries counts toward the calling step.",
        Plot("steps", "CPU time of each step"),
        Table(lines),
        "The minimum cost for any server:",
        Table(floor),
    ]


def parts(result: Result) -> list[Part]:
    lines = [["", "CPU us", "budget"]]
    lines += [
        [row["part"], f"{row['cpu_us']:,.1f}", f"{row['budget_us']:g}" if row["budget_us"] else ""]
        for row in result["rows"]
    ]
    return [conditions(result), Table(lines)]


def scaled(result: Result) -> list[Part]:
    lines = [["", "write, CPU us", "read, CPU us", "startup s", "resident MiB", "disk MiB"]]
    for row in result["rows"]:
        reads = ", ".join(f"{name} {cpu_us:.0f}" for name, cpu_us in row["read_cpu_us"].items())
        cells = [f"{row['start_seconds']:.1f}", f"{row['resident_mib']:,}", f"{row['disk_mib']:,}"]
        lines.append([f"{row['count']:,} {row['kind']}", f"{row['write_cpu_us']:.0f}", reads, *cells])
    return [conditions(result), Plot("scale", "Cost as the store grows"), Table(lines), *promises(result)]


def failed_over(result: Result) -> list[Part]:
    lines = [["three nodes", "secrets", "median ms", "max ms", "failovers"]]
    lines += [
        [row["peer"], f"{row['secrets']:,}", f"{row['median_ms']:.0f}", f"{row['max_ms']:.0f}", str(row["times"])]
        for row in result["rows"]
    ]
    leases = f"{result['method']['leases']:,}"
    text = f"Time from SIGKILL of the active node to the first acknowledged write, with {leases} leases stored:"
    return [conditions(result), text, Table(lines), *promises(result)]


def stormed(result: Result) -> list[Part]:
    lines = [["", "p50 ms", "p99 ms"]]
    lines += [
        [name, *(f"{row[of] / 1000:.2f}" for of in ("p50_us", "p99_us"))] for name, row in result["reads"].items()
    ]
    text = f"Read latency at a constant rate, alone and while {result['method']['callers']} clients continuously log in with passwords:"
    return [conditions(result), text, Table(lines), *promises(result)]


def soaked(result: Result) -> list[Part]:
    rows, method = result["rows"], result["method"]
    names = ("cpu_us", "p99_us", "anonymous_mib", "descriptors", "disk_mib")
    lines = [["", "first sample", "middle", "last"]]
    lines += [[name, *(f"{rows[at][name]:g}" for at in (0, len(rows) // 2, -1))] for name in names]
    total = sum(row["requests"] for row in rows)
    text = f"{method['minutes']:g} minutes, {total:,} requests, {sum(row['bad'] for row in rows)} errors."
    return [conditions(result), text, Table(lines), *promises(result)]


def certified(result: Result) -> list[Part]:
    rows = [(Case(**row["case"]), row) for row in result["rows"]]
    return [conditions(result), closed_table(rows), *promises(result)]


def grown(result: Result) -> list[Part]:
    lines = [["", "measured", "limit"]]
    for row in result["rows"]:
        value, bound = row["value"], row["at most"]
        shown = f"{value:,}" if isinstance(value, int) else f"{value:,.2f}"
        lines.append([row["name"], shown, f"{bound:,.2f}" if bound else ""])
    text = f"One process without a network, with {result['method']['certificates']:,} stored certificates, and then with as many revoked ones:"
    return [conditions(result), text, Table(lines), *promises(result)]


def credentialed(result: Result) -> list[Part]:
    return [conditions(result), users_table(result["method"], result["row"]), *promises(result)]


def users_table(method: dict[str, Any], row: dict[str, Any]) -> Table:
    peers = ("strongroom", "openbao", "postgresql")
    made = [f"{row[f'{peer}_creds_ms']:.1f}" for peer in peers]
    gone = [f"{row[f'{peer}_gone_seconds']:.1f}" for peer in peers[:2]]
    return Table(
        [
            ["PostgreSQL users", "strongroom", "OpenBao", "PostgreSQL alone"],
            ["create one, ms", *made],
            [f"revoke {method['leases']:,} with their token, s", *gone, ""],
        ]
    )


KINDS: Sequence[tuple[str, str, Callable[[Result], list[Part]]]] = (
    ("compare", "Comparison with OpenBao", compared),
    ("certificates", "PKI comparison with OpenBao", certified),
    ("authority", "A large CA", grown),
    ("databases", "Dynamic database credentials", credentialed),
    ("profile", "CPU profile", profiled),
    ("scale", "Scaling", scaled),
    ("failover", "Failover", failed_over),
    ("storm", "Reads during a login storm", stormed),
    ("soak", "Soak test", soaked),
    ("micro", "Microbenchmarks", parts),
)


def sections() -> list[Section]:
    """A section for each kind of measurement that has results, of the newest ones."""
    found = [Section(title, make(result)) for kind, title, make in KINDS if (result := newest(kind))]
    words = [["workload", "request"], *([one.name, one.summary] for one in EVERY.values())]
    return [*found, Section("Workloads", [Table(words)])]
