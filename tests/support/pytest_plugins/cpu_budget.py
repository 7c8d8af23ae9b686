"""A pytest plugin that limits the CPU time of each worker's integration tests (`--cpu-budget`, for `make changed`).

The fast tests all run, and then the integration tests, in the order of the named files.
A limit on CPU time selects about the same tests on a busy machine, and needs no record of the costs.
"""

from pathlib import Path

import pytest
from support.pytest_plugins.cost_report import measure_cpu_seconds


class CPUBudget:
    def __init__(self, config: pytest.Config) -> None:
        self._budget_seconds = config.option.cpu_budget
        self._ranks = {Path(name).absolute(): rank for rank, name in enumerate(config.args)}
        self._started_at: float | None = None
        self._is_spent = False

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]):
        yield  # other hooks add markers and shuffle
        items.sort(key=self._rank_test)

    def _rank_test(self, item: pytest.Item) -> tuple[bool, int]:
        return bool(item.get_closest_marker("integration")), self._ranks.get(item.path, 0)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        if not item.get_closest_marker("integration"):
            return
        if self._started_at is None:
            self._started_at = measure_cpu_seconds()
        self._is_spent = self._is_spent or measure_cpu_seconds() - self._started_at > self._budget_seconds
        if self._is_spent:
            pytest.skip("not applicable: the budget of CPU time is spent")
