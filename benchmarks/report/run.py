"""Write the latest results into the performance page, the README, `results/README.md` and a self-contained HTML page."""

import argparse
import base64
import html
import re
from collections.abc import Mapping, Sequence

from benchmarks.report.plots import draw
from benchmarks.report.sections import Part, Plot, Section, Table, build_sections
from benchmarks.report.summary import (
    build_encryption_summary,
    build_headline,
    build_job_summary,
    build_overload_summary,
    build_postgresql_summary,
    build_size_summary,
    build_summary,
)
from benchmarks.results import FOLDER, PROJECT, load_latest_results

PAGE = PROJECT / "docs" / "performance.md"
PAGE_PLOT = PROJECT / "docs" / "images" / "sizes.png"
README = PROJECT / "README.md"
DETAILS = FOLDER / "README.md"
PLOTS = FOLDER / "plots"
HTML = PROJECT / "run" / "performance.html"
GENERATED_PART = re.compile(r"(?<=<!-- make bench B=report -->\n).*?(?=<!-- end -->)", re.DOTALL)
NUMBER = re.compile(r"[\d,.]+(x|%| [µm]s| [KM]iB)?|\*\*[\d.]+x, behind\*\*")

INTRODUCTION = (
    "`make bench B=report` generates this page from the latest result of each kind, whose file also describes the machine. "
    "Run a command with `PYTHONPATH=tests` and the Python of `.venv`. "
    "[Benchmarks](../README.md) describes the method and the targets."
)
STYLE = """
body { font: 15px/1.5 system-ui, sans-serif; max-width: 62em; margin: 2em auto; padding: 0 1em; color: #222 }
table { border-collapse: collapse; margin: 1em 0; font-size: 13px }
td, th { padding: .2em .7em; text-align: right; border-bottom: 1px solid #ddd }
td:first-child, th:first-child { text-align: left }
img { max-width: 100% }
"""


def as_markdown(part: Part) -> str:
    if isinstance(part, Plot):
        return f"![{part.title}]({PLOTS.name}/{part.name}.png)"
    if isinstance(part, Table):
        head, *rows = part.rows
        columns = zip(*rows, strict=True)
        rule = ["---:" if position and are_numbers(column) else "---" for position, column in enumerate(columns)]
        return "\n".join(f"| {' | '.join(row)} |" for row in (head, rule, *rows))
    return part


def are_numbers(column: Sequence[str]) -> bool:
    return all(not cell or NUMBER.fullmatch(cell) for cell in column)


def as_html(part: Part, images: Mapping[str, bytes]) -> str:
    if isinstance(part, Plot):
        image = base64.b64encode(images[part.name]).decode()
        return f'<img alt="{html.escape(part.title)}" src="data:image/png;base64,{image}">'
    if isinstance(part, Table):
        head, *rows = part.rows
        lines = ["<tr>" + "".join(f"<th>{html.escape(cell)}</th>" for cell in head) + "</tr>"]
        lines += ["<tr>" + "".join(f"<td>{html.escape(cell)}</td>" for cell in row) + "</tr>" for row in rows]
        return "<table>" + "\n".join(lines) + "</table>"
    return "<p>" + re.sub(r"`([^`]+)`", r"<code>\1</code>", html.escape(part)) + "</p>"


def render_page(sections: Sequence[Section], images: Mapping[str, bytes]) -> str:
    body = "\n".join(
        f"<h2>{html.escape(section.title)}</h2>\n" + "\n".join(as_html(part, images) for part in section.parts)
        for section in sections
    )
    return f'<!doctype html>\n<html lang="en"><meta charset="utf-8"><title>Performance</title><style>{STYLE}</style>\n<h1>Performance</h1>\n{body}\n</html>\n'


def replace_generated_part(document: str, parts: Sequence[Part]) -> str:
    """Return a document with `parts` between its markers. Without parts, it stays as it is."""
    text = "\n\n".join(map(as_markdown, parts))
    return GENERATED_PART.sub(lambda _: f"\n{text}\n\n", document) if parts else document


def main(arguments: Sequence[str]) -> int:
    argparse.ArgumentParser(prog="report", description=__doc__).parse_args(arguments)
    latest = load_latest_results()
    sections = build_sections(latest)
    images = {part.name: draw(part.name) for section in sections for part in section.parts if isinstance(part, Plot)}
    PLOTS.mkdir(exist_ok=True)
    for old in PLOTS.glob("*.png"):
        old.unlink()
    for name, image in images.items():
        (PLOTS / f"{name}.png").write_bytes(image)
    text = "\n\n".join(f"## {section.title}\n\n" + "\n\n".join(map(as_markdown, section.parts)) for section in sections)
    DETAILS.write_text(f"# Benchmark results\n\n{INTRODUCTION}\n\n{text}\n")
    summary = [*build_summary(latest["cost"]), *build_size_summary(latest["sizes"])]
    if "encryption" in latest:
        summary += build_encryption_summary(latest["encryption"])
    if "jobs" in latest:
        summary += build_job_summary(latest["jobs"])
    if "overload" in latest:
        summary += build_overload_summary(latest["overload"])
    if "postgresql" in latest:
        summary += build_postgresql_summary(latest["postgresql"])
    PAGE.write_text(replace_generated_part(PAGE.read_text(), summary))
    PAGE_PLOT.write_bytes(draw("sizes"))
    README.write_text(
        replace_generated_part(README.read_text(), build_headline(latest["cost"], latest.get("encryption")))
    )
    HTML.parent.mkdir(exist_ok=True)
    HTML.write_text(render_page(sections, images))
    print(
        "written:",
        ", ".join(str(path.relative_to(PROJECT)) for path in (PAGE, PAGE_PLOT, README, DETAILS, PLOTS, HTML)),
    )
    return 0
