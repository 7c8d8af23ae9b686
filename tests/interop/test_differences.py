"""Each tested row of the table of differences holds on the real servers, and in the plans of both conversions."""

import re
from concurrent.futures import Future
from contextlib import ExitStack
from string import Formatter

import pytest
from support.differences.probe import get_outcome, load_probes
from support.handback.servers import Origin
from support.takeover.servers import settle

from strongroom_node.differences.row import Action

pytestmark = [pytest.mark.interop, pytest.mark.slow]

PROBES = load_probes()
MOVES = [("strongroom", "vault"), ("strongroom", "openbao"), ("vault", "strongroom"), ("openbao", "strongroom")]


def prepare_and_observe(probe, source):
    observe = probe.prepare(source, *probe.arguments)
    return observe, observe(source)


@pytest.fixture(scope="module", params=MOVES, ids="_to_".join)
def move(request, tmp_path_factory):
    """Run the selected probes on the old server, and convert it once."""
    old, new = request.param
    names = sorted({item.callspec.params["name"] for item in request.session.items if item.path == request.path})
    with ExitStack() as stack:
        source = Origin(f"{old}_raft", tmp_path_factory.mktemp("differences"), stack)
        prepared = {name: settle(Future(), prepare_and_observe, PROBES[name], source) for name in names}
        yield old, new, prepared, source.take_over() if new == "strongroom" else source.hand_back(new)


def is_in_plan(report, path, effect):
    section = "omitted" if effect.action in {Action.CONSENT, Action.OMIT} else "changed"
    pattern = ".*".join(re.escape(literal) for literal, *_ in Formatter().parse(effect.reason))
    return any(entry["path"].startswith(path) and re.match(pattern, entry["reason"]) for entry in report[section])


@pytest.mark.parametrize("name", PROBES)
def test_servers_and_plan_match_the_row(move, name):
    old, new, prepared, server = move
    probe = PROBES[name]
    row = probe.row
    observe, old_outcome = prepared[name].result()
    assert old_outcome == get_outcome(row, old)
    is_takeover = new == "strongroom"
    if is_takeover and probe.is_ours_only:
        return
    effect = row.takeover if is_takeover else row.handback
    assert observe(server) == get_outcome(row, old if effect.action is Action.CORRECT else new)
    if effect.reason:
        assert is_in_plan(server.report, probe.path, effect) == row.applies_to(old if is_takeover else new)
