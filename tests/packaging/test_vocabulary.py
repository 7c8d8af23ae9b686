"""The source names a variable after what it holds, and does not bring back retired names."""

import ast
from pathlib import Path

import pytest

PROJECT = Path(__file__).resolve().parents[2]
PACKAGES = (
    "storage/strongroom_storage",
    "cluster/strongroom_cluster",
    "node/strongroom_node",
    "client/strongroom_client",
)
VAGUE_NAMES = {"answer", "asked", "found", "given", "kept", "made", "patience", "place", "told", "wish"}
VAGUE_NAMES |= {"doing", "goes", "having", "heard", "is_here", "look", "looks", "owed", "shows", "theirs", "thing"}
RETIRED_NAMES = {"ballot", "handover", "keeper", "lead", "make_side", "making", "rescue"}
RETIRED_NAMES |= {"give_back", "hands_on", "left_out", "newcomer", "patience_ms", "peering", "take_up", "way_out"}
RETIRED_NAMES |= {"acked", "pulse", "pump", "silence_seconds", "survey", "ticket", "unmuted"}
EXCEPTIONS = Path(__file__).with_name("vague_names.txt")
"""Released or stored names, and names that have yet to be replaced. The list may only shrink."""


def list_bound_names(module):
    """Yield the variables, parameters, fields and attributes that a module binds."""
    for node in ast.walk(ast.parse(module.read_text())):
        if isinstance(node, ast.arg):
            yield node.arg
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id
        elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            yield node.attr


def find_rejected_names():
    return {
        f"{module.relative_to(PROJECT).as_posix()} {name}"
        for package in PACKAGES
        for module in (PROJECT / package).rglob("*.py")
        for name in list_bound_names(module)
        if name.lstrip("_") in VAGUE_NAMES | RETIRED_NAMES
    }


@pytest.mark.integration
def test_source_defines_no_vague_or_banned_identifier():
    assert not find_rejected_names() - set(EXCEPTIONS.read_text().splitlines())
