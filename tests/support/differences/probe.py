"""Probes: the requests of the table of differences, for a real server."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path

from strongroom_node.differences.row import Difference

_PROBES = {}


@dataclass(frozen=True)
class Probe:
    row: Difference
    path: str
    prepare: Callable
    arguments: tuple
    is_ours_only: bool


def probe(row, path="", *, cases=(), is_ours_only=False):
    """Register `prepare(source)`, which stores state and returns `observe(server)`, which returns an outcome.

    `observe` runs before and after a conversion, whose plan must name `path`. Each of `cases` is a probe of its own:
    a second argument of `prepare`, and the value of `{}` in `path`. With `is_ours_only`, the other servers cannot store
    the state, so a takeover has nothing to carry.
    """

    def register(prepare):
        name = prepare.__name__.removeprefix("prepare_")
        for case in [(case,) for case in cases] or [()]:
            _PROBES["-".join((name, *case))] = Probe(row, path.format(*case), prepare, case, is_ours_only)
        return prepare

    return register


def load_probes():
    for path in sorted(Path(__file__).parent.glob("*.py")):
        import_module(f"{__package__}.{path.stem}")
    return _PROBES


def describe_status(status):
    return "Accepted" if status == 200 else "Rejected"


def observe_post(path, /, **body):
    return lambda server: describe_status(server.status("POST", path, **body))


def get_outcome(row, product):
    return re.split(r"[:,.]", row.get_result(product))[0]
