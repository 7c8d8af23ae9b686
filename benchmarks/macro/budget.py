"""The committed number of instructions per request for each hot path."""

import json
import platform
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

FILE = Path(__file__).parents[1] / "instruction_budget.json"
TOLERANCE = 0.05

CPU_FEATURES = ("aes", "avx2", "bmi2")
"""Valgrind presents one and the same virtual CPU on all x86-64 machines that have these, whatever else they have."""


@dataclass(frozen=True, slots=True)
class Budget:
    """Instructions per request by case. They hold only on `platform`."""

    platform: str
    instructions: dict[str, int]

    def replace_counts(self, counted_on: str, counts: Mapping[str, float]) -> Budget:
        """Return a budget with new counts, rounded to thousands. Counts of another platform are dropped."""
        unchanged = self.instructions if counted_on == self.platform else {}
        return Budget(counted_on, unchanged | {case: int(round(count, -3)) for case, count in counts.items()})


def load_budget() -> Budget:
    """Read the committed budget."""
    return Budget(**json.loads(FILE.read_text()))


def save_budget(budget: Budget) -> None:
    """Overwrite the committed budget."""
    FILE.write_text(json.dumps(asdict(budget), indent=2) + "\n")


def describe_platform() -> str:
    """Describe what decides the counts besides our code: the interpreter's build, the C library and the CPU."""
    cpu_words = Path("/proc/cpuinfo").read_text().split()
    cpu = " ".join([platform.machine(), *(feature for feature in CPU_FEATURES if feature in cpu_words)])
    return f"Python {platform.python_version()}, {platform.python_compiler()}, {' '.join(platform.libc_ver())}, {cpu}"


def find_exceeded(counts: Mapping[str, float], limits: Mapping[str, int]) -> list[str]:
    """Return the cases that exceed their budget by more than the tolerance."""
    return [case for case, count in counts.items() if case in limits and count > limits[case] * (1 + TOLERANCE)]


def format_count(case: str, count: float, limit: int | None) -> str:
    """Format one line of the report."""
    line = f"{case:<24} {count:>11,.0f} instructions per request"
    return line if limit is None else f"{line}, {count / limit - 1:+.1%} against the budget of {limit:,}"
