"""Everything that an evaluation depends on besides the template's text."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from strongroom_node.agent.template.responses import PEMBundle, Secret

DependencyValue = Secret | PEMBundle | Sequence[str] | str


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The settings of a `template` block. `name` identifies the template in errors; delimiters default to Go's."""

    name: str = ""
    certificate_destinations: tuple[str, ...] = ()
    """The destinations whose templates get the same certificate from the same `pkiCert` call."""
    left_delimiter: str = ""
    right_delimiter: str = ""
    error_on_missing_key: bool = False
    function_denylist: Collection[str] = ()
    sandbox_path: str = ""


@dataclass(frozen=True, slots=True)
class Inputs:
    """The environment variables, the time in Unix seconds, and a source of random integers from 0 up to a bound."""

    environment: Mapping[str, str] = field(repr=False)
    now: float
    random_below: Callable[[int], int]
