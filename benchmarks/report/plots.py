"""The plots of the report, as PNGs."""

import io
from collections.abc import Callable, Sequence
from typing import Any

import matplotlib as mpl
from matplotlib import pyplot as plt

from benchmarks.macro.cases import CLOSED, OPEN, Case
from benchmarks.macro.sizes import BATCH_VALUE_BYTES, TITLES, format_size
from benchmarks.results import load_latest

OURS, THEIRS = "#0072b2", "#d55e00"  # distinguishable with any kind of colour vision
WIDTH = 8.0

mpl.use("agg")
mpl.rcParams |= {"font.size": 9, "axes.spines.top": False, "axes.spines.right": False, "axes.axisbelow": True}


def plot_cpu() -> Any:
    """Plot every workload in its default configuration."""
    return _plot_pairs(CLOSED, "cpu_us", 1.0, "CPU microseconds per request, all processes (lower is better)")


def plot_latency() -> Any:
    return _plot_pairs(OPEN, "p99_us", 1000.0, "99th percentile, milliseconds (lower is better)")


def _plot_pairs(loop: str, name: str, unit: float, label: str) -> Any:
    """Plot both servers as points on one line per workload. Bar lengths would mislead on a logarithmic axis."""
    result = load_latest("compare") or {"rows": []}
    rows = [row for row in result["rows"] if Case(**row["case"]) == Case(row["case"]["workload"], loop=loop)]
    figure, axes = plt.subplots(figsize=(WIDTH, 0.3 * len(rows) + 1.1), layout="constrained")
    positions = range(len(rows))
    ours, theirs = ([row[peer][name] / unit for row in rows] for peer in ("strongroom", "openbao"))
    axes.hlines(positions, ours, theirs, color="#cccccc", linewidth=3, zorder=1)
    for peer, numbers, others, colour in (("Strongroom", ours, theirs, OURS), ("OpenBao", theirs, ours, THEIRS)):
        axes.scatter(numbers, positions, color=colour, label=peer, zorder=2)
        for position, number, other in zip(positions, numbers, others, strict=True):
            is_left = number <= other
            text = f"{number:,.0f}" if number >= 100 else f"{number:.3g}"
            offset = (-7 if is_left else 7, 0)
            side = "right" if is_left else "left"
            axes.annotate(
                text, (number, position), offset, textcoords="offset points", ha=side, va="center", fontsize=8
            )
    axes.set_yticks(positions, [row["case"]["workload"] for row in rows])
    axes.invert_yaxis()
    axes.set_xscale("log")
    axes.margins(x=0.12)
    axes.set_xlabel(label)
    figure.legend(frameon=False, loc="outside upper center", ncols=2)
    return figure


def plot_steps() -> Any:
    """Plot one stacked bar per workload."""
    result = load_latest("profile") or {"rows": []}
    names = list(dict.fromkeys(step for row in result["rows"] for step in row["steps_us"]))
    figure, axes = plt.subplots(figsize=(WIDTH, 0.45 * len(result["rows"]) + 1.6), layout="constrained")
    left = [0.0] * len(result["rows"])
    for name, colour in zip(names, mpl.colormaps["tab20"].colors, strict=False):
        numbers = [row["steps_us"].get(name, 0.0) for row in result["rows"]]
        axes.barh([row["workload"] for row in result["rows"]], numbers, 0.6, left, color=colour, label=name)
        left = [start + number for start, number in zip(left, numbers, strict=True)]
    axes.invert_yaxis()
    axes.set_xlabel("CPU microseconds per request")
    figure.legend(frameon=False, ncols=4, loc="outside lower center", fontsize=8)
    return figure


def plot_scale() -> Any:
    """Plot the growth of four costs."""
    result = load_latest("scale") or {"rows": []}
    figure, all_axes = plt.subplots(1, 4, figsize=(WIDTH, 2.6), layout="constrained")
    measures: Sequence[tuple[str, Callable[[dict[str, Any]], float]]] = (
        ("write, CPU us", lambda row: row["write_cpu_us"]),
        ("read, CPU us", lambda row: next(iter(row["read_cpu_us"].values()))),
        ("start, s", lambda row: row["start_seconds"]),
        ("resident, MiB", lambda row: row["resident_mib"]),
    )
    for axes, (label, value) in zip(all_axes, measures, strict=True):
        for kind in dict.fromkeys(row["kind"] for row in result["rows"]):
            rows = [row for row in result["rows"] if row["kind"] == kind]
            axes.plot(
                [row["count"] for row in rows], [value(row) for row in rows], marker="o", markersize=3, label=kind
            )
        axes.set_xscale("log")
        axes.set_ylim(bottom=0)
        axes.set_title(label, fontsize=9)
    figure.legend(*all_axes[0].get_legend_handles_labels(), frameon=False, ncols=4, loc="outside lower center")
    return figure


def plot_sizes() -> Any:
    """Plot each operation against the size of its value, and below that against the size of its batch."""
    result = load_latest("sizes") or {"rows": []}
    figure, (upper, lower) = plt.subplots(2, 4, figsize=(WIDTH + 2, 5.6), sharey="row", layout="constrained")
    for panels, field, label, format_tick in (
        (upper, "value_bytes", "size of the value", lambda size: format_size(size).replace(" ", "\n")),
        (lower, "batch_size", f"batch items of {BATCH_VALUE_BYTES} B", "{:,}".format),
    ):
        rows = [row for row in result["rows"] if bool(row["batch_size"]) == (field == "batch_size")]
        for axes, operation in zip(panels, dict.fromkeys(row["operation"] for row in rows), strict=False):
            series = [row for row in rows if row["operation"] == operation]
            _plot_series(axes, series, field)
            axes.set_xticks([row[field] for row in series], [format_tick(row[field]) for row in series])
            axes.set(title=TITLES[operation], xlabel=label)
        panels[0].set_ylabel("CPU ms per request (lower is better)")
    figure.legend(*upper[0].get_legend_handles_labels(), frameon=False, ncols=2, loc="outside upper center")
    return figure


def _plot_series(axes: Any, rows: Sequence[dict[str, Any]], field: str) -> None:
    """Plot both servers on logarithmic axes, with the lead below each of our points."""
    for label, peer, colour in (("Strongroom, with its lead", "strongroom", OURS), ("OpenBao", "openbao", THEIRS)):
        milliseconds = [row[peer] / 1000 for row in rows]
        axes.loglog([row[field] for row in rows], milliseconds, color=colour, marker="o", markersize=3, label=label)
    for row in rows:
        position = row[field], min(row["strongroom"], row["openbao"]) / 1000
        axes.annotate(f"{row['cpu_ratio']:.1f}x", position, (-3, -12), textcoords="offset points", color=OURS, size=8)
    axes.margins(0.14)
    axes.minorticks_off()
    axes.yaxis.set_major_formatter("{x:g}")
    axes.grid(axis="y", color="#e5e5e5")


PLOTTERS: dict[str, Callable[[], Any]] = {
    "cpu": plot_cpu,
    "latency": plot_latency,
    "steps": plot_steps,
    "scale": plot_scale,
    "sizes": plot_sizes,
}


def draw(name: str) -> bytes:
    """Render a plot as a PNG without a timestamp, so that the same result gives the same file."""
    figure = PLOTTERS[name]()
    file = io.BytesIO()
    figure.savefig(file, format="png", dpi=110, metadata={"Software": None})
    plt.close(figure)
    return file.getvalue()
