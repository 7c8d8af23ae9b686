"""The CPU time of the agent's templates: generated ones, a typical one, and one that runs into the step limit."""

import argparse
import time

from support.samples.template_generator import generate_damaged_template, generate_template
from support.suites.template_values import render_or_fail

from benchmarks import results
from benchmarks.figures import report_figures

TYPICAL = '{{ with secret "v1/app" }}{{ range $k, $v := .Data }}export {{ $k | toUpper }}={{ $v | toJSON }}\n{{ end }}{{ end }}'
ENDLESS = "{{ range loop 9223372036854775807 }}{{ add . 1 }}{{ end }}"


def measure_milliseconds(text: str) -> float:
    start = time.process_time()
    render_or_fail(text)
    return (time.process_time() - start) * 1000


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks templates", description=__doc__)
    parser.add_argument("--no-write", action="store_true", help="print the figures without writing a result file")
    options = parser.parse_args(arguments)
    texts = [generate(seed) for seed in range(2500) for generate in (generate_template, generate_damaged_template)]
    figures = [
        ("Slowest of 5,000 generated templates (ms)", max(map(measure_milliseconds, texts)), 200),
        ("A typical template (ms)", sum(map(measure_milliseconds, [TYPICAL] * 1000)) / 1000, 0),
        ("An endless loop, until the step limit (ms)", measure_milliseconds(ENDLESS), 0),
    ]
    method = "CPU time to parse and evaluate one template against cached secrets, including imports on first use."
    return report_figures(
        "templates", "Agent templates", method, results.describe_machine(), figures, write=not options.no_write
    )
