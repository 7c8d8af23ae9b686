"""The declaration of one path to compare.

In paths and bodies, `$name` is a new name for each object, `$account` is an AWS account ID,
and `$other` is a value that a `Step` has kept.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Step:
    """A request that creates a prerequisite.

    `keep` maps variables to keys of the response data. `delete` is the path that deletes the object, if it is not
    `path`.
    """

    path: str
    body: Mapping[str, Any] = field(default_factory=dict)
    keep: Mapping[str, str] = field(default_factory=dict)
    delete: str = ""
    method: str = "POST"


class With:
    """A field's value, together with the other fields that make it valid."""

    def __init__(self, value, /, **others):
        self.value = value
        self.others = others


@dataclass(frozen=True)
class Case:
    """A path, with the smallest valid body.

    Each field that both servers declare gets a generated untidy value, unless `values` has one. `only` limits the
    fields, and `read` is the path that shows the result, if it is not `path`. `volatile` names the response keys that
    each server generates for itself. `probes` limits the comparison to these probes of `walk.py`, and to the probed field.
    """

    path: str
    base: Mapping[str, Any] = field(default_factory=dict)
    values: Mapping[str, Any] = field(default_factory=dict)
    setup: tuple[Step, ...] = ()
    read: str = ""
    only: tuple[str, ...] = ()
    volatile: tuple[str, ...] = ()
    probes: tuple[str, ...] = ()

    @property
    def template(self):
        """The path as `read_operations` spells it."""
        return "/" + re.sub(r"\$\w+", "{}", self.path)

    @property
    def mount(self):
        """The path of the mount to enable, or "" for a built-in one."""
        match = re.match(r"(?!sys/|identity/|auth/token/)(auth/)?[\w-]+", self.path)
        return match[0] if match else ""
