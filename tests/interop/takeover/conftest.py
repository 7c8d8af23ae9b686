"""One old server, backup and successor for the estates of all selected tests."""

from concurrent.futures import Future
from contextlib import ExitStack

import pytest
from support.takeover.estates import ESTATES, LEGACY_ESTATES, can_build, list_estates
from support.takeover.servers import SOURCES, UPGRADED_SOURCE, Source, settle

RELEASE_SOURCES = ("vault_raft", "openbao_raft", UPGRADED_SOURCE)
"""Together, these can build every estate."""

RUNS = [
    pytest.param(
        (source, successor),
        id=f"{source}-{successor}",
        marks=[pytest.mark.slow] * (source != SOURCES[0])
        + [pytest.mark.sweep] * (successor == "reference" or source not in RELEASE_SOURCES),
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

    for item in items:
        if "server" in item.fixturenames and (run := get_run(item)):
            item.add_marker(pytest.mark.timeout(900))  # the first test of a run waits for all its estates
            if not is_selected(item) or not all(can_build(key, run[0]) for key in list_estates(item)):
                item.add_marker(pytest.mark.skip("not applicable: this source cannot build the estate"))
    items[:] = filter(is_selected, items)


@pytest.fixture(scope="session", params=RUNS)
def server(request, tmp_path_factory):
    name, successor = request.param
    items = [item for item in request.session.items if get_run(item) == request.param]
    used = {key for item in items for key in list_estates(item)}
    with ExitStack() as stack:
        source = Source(name, tmp_path_factory.mktemp(name), stack)
        builders = {key: ESTATES[key][0] for key in sorted(used) if can_build(key, name)}
        source.estates = {key: settle(Future(), builders[key], source) for key in builders if key in LEGACY_ESTATES}
        source.upgrade()
        source.estates |= {
            key: settle(Future(), builders[key], source) for key in builders if key not in LEGACY_ESTATES
        }
        yield source.restore_reference() if successor == "reference" else source.take_over()
