"""One Strongroom, handback and target for the estates of all selected tests."""

from concurrent.futures import Future
from contextlib import ExitStack

import pytest
from support.handback.estates import ESTATES
from support.handback.servers import Origin
from support.takeover.servers import settle

RUNS = [
    pytest.param(("strongroom_raft", "vault"), id="to_vault", marks=pytest.mark.slow),
    pytest.param(("strongroom_raft", "openbao"), id="to_openbao"),
    pytest.param(("vault_raft", "vault"), id="round_trip_vault", marks=pytest.mark.slow),
    pytest.param(("vault_raft", "openbao"), id="round_trip_openbao", marks=pytest.mark.slow),
]


def pytest_collection_modifyitems(items):
    for item in items:
        for key in ESTATES.keys() & {(str(item.path), fixture) for fixture in item.fixturenames}:
            _, targets, _ = ESTATES[key]
            _, target = item.callspec.params["server"]
            if target not in targets:
                item.add_marker(pytest.mark.skip("not applicable: this target cannot hold the estate"))


@pytest.fixture(scope="session", params=RUNS)
def server(request, tmp_path_factory):
    origin, target = request.param
    used = {(str(item.path), fixture) for item in request.session.items for fixture in item.fixturenames}
    with ExitStack() as stack:
        source = Origin(origin, tmp_path_factory.mktemp("handback"), stack)
        source.estates, source.target = {}, target
        for is_late in (False, True):
            for key, (build, targets, strongroom_only) in sorted(ESTATES.items()):
                if key in used and target in targets and strongroom_only == is_late:
                    source.estates[key] = settle(Future(), build, source)
            source.move_to_strongroom()
        for change in source.before_handback:
            change(source)
        yield source.hand_back(target, to_raft=origin == "vault_raft")
