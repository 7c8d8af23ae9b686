"""One old server, backup and successor for the estates of all selected tests."""

from concurrent.futures import Future
from contextlib import ExitStack

import pytest
from support.takeover.estates import ESTATES, LEGACY_ESTATES
from support.takeover.servers import SOURCES, UPGRADED_SOURCE, Source, settle

RUNS = [
    pytest.param(
        (source, successor),
        id=f"{source}-{successor}",
        marks=[pytest.mark.slow] * (source != SOURCES[0]) + [pytest.mark.reference] * (successor == "reference"),
    )
    for source in (*SOURCES, UPGRADED_SOURCE)
    for successor in ("strongroom", "reference")
]


def get_run(item):
    return getattr(item, "callspec", None) and item.callspec.params.get("server")


def pytest_collection_modifyitems(items):
    """Run only the legacy tests on the upgraded source, and those in `test_legacy_*` on no other."""

    def is_selected(item):
        if (run := get_run(item)) not in [parameters.values[0] for parameters in RUNS]:
            return True
        name = item.path.name
        return name.startswith("test_legacy") if run[0] == UPGRADED_SOURCE else not name.startswith("test_legacy_")

    items[:] = filter(is_selected, items)
    for item in items:
        if "server" in item.fixturenames and get_run(item):
            item.add_marker(pytest.mark.timeout(900))  # the first test of a run waits for all its estates


@pytest.fixture(scope="session", params=RUNS)
def server(request, tmp_path_factory):
    name, successor = request.param
    items = [item for item in request.session.items if get_run(item) == request.param]
    used = {(str(item.path), fixture) for item in items for fixture in item.fixturenames}
    with ExitStack() as stack:
        source = Source(name, tmp_path_factory.mktemp(name), stack)
        builders = {
            key: build
            for key, (build, products, root_only) in sorted(ESTATES.items())
            if key in used and source.product in products and not (root_only and source.namespace)
        }
        source.estates = {key: settle(Future(), builders[key], source) for key in builders if key in LEGACY_ESTATES}
        source.upgrade()
        source.estates |= {
            key: settle(Future(), builders[key], source) for key in builders if key not in LEGACY_ESTATES
        }
        yield source.restore_reference() if successor == "reference" else source.take_over()
