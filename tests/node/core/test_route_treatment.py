"""The treatment of every built-in route is pinned in `vectors/route_treatment.txt`.

A new route fails here until it has a row. Before you add the row, read the declarations of `Path` and decide which of
them the route needs. A changed row is a change of behaviour.
"""

from pathlib import Path

import pytest
from support.harness.routes import list_declarations

from strongroom_node.core.hold import is_rejected_on_hold
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.request import Operation
from strongroom_node.sdk.treatment import OnSecondary

pytestmark = pytest.mark.pinned_table

PINNED = Path(__file__).parents[2] / "vectors" / "route_treatment.txt"


def format_rule(rule):
    return "" if rule is None else "+".join(flag.name.lower() for flag in rule)


def format_reach(reach):
    if isinstance(reach, Equivalent):
        return f"{(reach.applies_to or reach.operation).value}>{reach.operation.value}:{reach.path}"
    return ",".join(map(format_reach, reach)) if isinstance(reach, tuple) else reach and reach.value


def describe_treatment(route, path):
    held = [
        operation.value
        for operation in path.handlers
        if is_rejected_on_hold(route.type, path, operation) and operation is not Operation.CREATE
    ]
    assert path.may_exceed_byte_limit == bool(path.frees_storage), f"{path.pattern} must declare frees_storage"
    if OnSecondary.LOCAL in path.on_secondary | (path.on_secondary_write or OnSecondary.DEFAULT):
        assert path.namespace_from is None, f"{path.pattern} would take a DR operation token into a namespace"
    return {
        "secondary": format_rule(path.on_secondary),
        "secondary_write": format_rule(path.on_secondary_write),
        "namespace_from": path.namespace_from and path.namespace_from.value,
        "root_only": route.mount.path == "sys/" and not path.in_namespaces,
        "describes_caller": path.describes_caller,
        "takes_wrapping_token": path.takes_wrapping_token,
        "frees_storage": path.frees_storage,
        "upload": path.upload,
        "streams": path.streams,
        "hold_rejects": ",".join(held),
        "reaches": format_reach(path.reaches),
    }


def format_row(route, path):
    operations = ",".join(operation.value for operation in path.handlers if operation is not Operation.CREATE)
    treatment = describe_treatment(route, path)
    cells = (name if value is True else f"{name}={value}" for name, value in treatment.items() if value)
    return " ".join((route.mount.path + path.pattern, operations, *cells))


async def test_handling_of_every_built_in_route_matches_the_golden_file(node):
    rows = {format_row(route, path) for route, path in await list_declarations(node)}
    pinned = {line for line in PINNED.read_text().splitlines() if not line.startswith("#")}
    assert sorted(rows - pinned) == [], f"review these rows, then add them to {PINNED.name}"
    assert sorted(pinned - rows) == [], "these routes are gone, or their treatment has changed"
