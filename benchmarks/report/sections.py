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
        f"{machine['memory_gib']} GiB, load {machine['load_before']} before it began; Linux {machine['kernel']}, "
        f"Python {machine['python']}{peer}."
    )


def promises(result: Result) -> list[Part]:
    if not result["missed"]:
        return ["Everything promised was reached."]
    return [Table([["promised and not reached"], *([line] for line in result["missed"])])]


# --- beside OpenBao ----------------------------------------------------------------------------------


def compared(result: Result) -> list[Part]:
    rows = [(Case(**row["case"]), row) for row in result["rows"]]
    parts: list[Part] = [conditions(result), Plot("cpu", "CPU time a request"), closed_table(rows)]
    if any(case.loop == OPEN for case, _ in rows):
        parts += [
            "At a constant rate of half of what OpenBao can do, latency counted from the moment a request was due:",
            Plot("latency", "99 of 100 requests are answered within"),
            open_table(rows),
        ]
    if result["footprints"]:
        parts += ["One node at rest, and from its start until it serves:", footprints(result["footprints"])]
    return [*parts, *promises(result)]


def closed_table(rows: Sequence[tuple[Case, dict[str, Any]]]) -> Table:
    head = ["", "CPU us", "OpenBao", "cheaper", "promised", "requests/s", "OpenBao", "faster", "p99 ms", "OpenBao"]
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
    lines = [["", "share of a core", "resident MiB", "start s"]]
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
    lines = [["CPU us of a request", *names]]
    lines += [[step, *(f"{row['steps_us'].get(step, 0):.1f}" for row in result["rows"])] for step in steps]
    lines.append(["all", *(f"{row['cpu_us']:.0f}" for row in result["rows"])])
    floor = [["The floor, measured in the same run", "CPU us"]]
    floor += [[one["part"], f"{one['cpu_us']:.1f}"] for one in result["floors"]]
    return [
        conditions(result),
        "Steps in the order of a request's way. What storage and libraries take counts to the step that calls them.",
        Plot("steps", "CPU time of each step"),
        Table(lines),
        "What no server could leave out:",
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
    lines = [["", "write, CPU us", "read, CPU us", "start s", "resident MiB", "disk MiB"]]
    for row in result["rows"]:
        reads = ", ".join(f"{name} {cpu_us:.0f}" for name, cpu_us in row["read_cpu_us"].items())
        cells = [f"{row['start_seconds']:.1f}", f"{row['resident_mib']:,}", f"{row['disk_mib']:,}"]
        lines.append([f"{row['count']:,} {row['kind']}", f"{row['write_cpu_us']:.0f}", reads, *cells])
    return [conditions(result), Plot("scale", "What a million costs"), Table(lines), *promises(result)]


def failed_over(result: Result) -> list[Part]:
    lines = [["three nodes", "secrets", "median ms", "longest ms", "times"]]
    lines += [
        [row["peer"], f"{row['secrets']:,}", f"{row['median_ms']:.0f}", f"{row['max_ms']:.0f}", str(row["times"])]
        for row in result["rows"]
    ]
    leases = f"{result['method']['leases']:,}"
    text = f"From SIGKILL of the active node to the first write that another one acknowledges; beside the secrets {leases} leases:"
    return [conditions(result), text, Table(lines), *promises(result)]


def stormed(result: Result) -> list[Part]:
    lines = [["", "p50 ms", "p99 ms"]]
    lines += [
        [name, *(f"{row[of] / 1000:.2f}" for of in ("p50_us", "p99_us"))] for name, row in result["reads"].items()
    ]
    text = f"Reads at a steady pace, alone and while {result['method']['callers']} callers log in with passwords without pause:"
    return [conditions(result), text, Table(lines), *promises(result)]


def soaked(result: Result) -> list[Part]:
    rows, method = result["rows"], result["method"]
    names = ("cpu_us", "p99_us", "anonymous_mib", "descriptors", "disk_mib")
    lines = [["", "first sample", "middle", "last"]]
    lines += [[name, *(f"{rows[at][name]:g}" for at in (0, len(rows) // 2, -1))] for name in names]
    total = sum(row["requests"] for row in rows)
    text = (
        f"{method['minutes']:g} minutes, {total:,} requests, {sum(row['bad'] for row in rows)} of them answered badly."
    )
    return [conditions(result), text, Table(lines), *promises(result)]


def certified(result: Result) -> list[Part]:
    rows = [(Case(**row["case"]), row) for row in result["rows"]]
    return [conditions(result), closed_table(rows), *promises(result)]


def grown(result: Result) -> list[Part]:
    lines = [["", "measured", "at most"]]
    for row in result["rows"]:
        value, bound = row["value"], row["at most"]
        shown = f"{value:,}" if isinstance(value, int) else f"{value:,.2f}"
        lines.append([row["name"], shown, f"{bound:,.2f}" if bound else ""])
    text = f"One process without a network, with {result['method']['certificates']:,} certificates stored, and then as many revoked:"
    return [conditions(result), text, Table(lines), *promises(result)]


def credentialed(result: Result) -> list[Part]:
    return [conditions(result), users_table(result["method"], result["row"]), *promises(result)]


def users_table(method: dict[str, Any], row: dict[str, Any]) -> Table:
    peers = ("strongroom", "openbao", "postgresql")
    made = [f"{row[f'{peer}_creds_ms']:.1f}" for peer in peers]
    gone = [f"{row[f'{peer}_gone_seconds']:.1f}" for peer in peers[:2]]
    return Table(
        [
            ["users of PostgreSQL", "strongroom", "OpenBao", "PostgreSQL alone"],
            ["one is made, ms", *made],
            [f"{method['leases']:,} are gone after their token, s", *gone, ""],
        ]
    )


KINDS: Sequence[tuple[str, str, Callable[[Result], list[Part]]]] = (
    ("compare", "Beside OpenBao", compared),
    ("certificates", "Certificates beside OpenBao", certified),
    ("authority", "A large authority", grown),
    ("databases", "Short-lived users of a database", credentialed),
    ("profile", "Where the time goes", profiled),
    ("scale", "With a million", scaled),
    ("failover", "When the active node dies", failed_over),
    ("storm", "While others log in", stormed),
    ("soak", "For a long time", soaked),
    ("micro", "Single parts", parts),
)


def sections() -> list[Section]:
    """A section for each kind of measurement that has results, of the newest ones."""
    found = [Section(title, make(result)) for kind, title, make in KINDS if (result := newest(kind))]
    words = [["workload", "a request"], *([one.name, one.summary] for one in EVERY.values())]
    return [*found, Section("Workloads", [Table(words)])]
