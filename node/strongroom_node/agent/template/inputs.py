"""The options and inputs for rendering a template, apart from the template's text."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from strongroom_node.agent.template.responses import PEMBundle, Secret

DependencyValue = Secret | PEMBundle | Sequence[str] | str


@dataclass(frozen=True, slots=True, kw_only=True)
class TemplateOptions:
    """The settings of a `template` block. `name` identifies the template in errors; delimiters default to Go's."""

    name: str = ""
    certificate_destinations: tuple[str, ...] = ()
    """The destination files of all templates that share this template's `pkiCert` certificates, including its own."""
    left_delimiter: str = ""
    right_delimiter: str = ""
    error_on_missing_key: bool | None = None
    function_denylist: Collection[str] = ()
    sandbox_path: str = ""


@dataclass(frozen=True, slots=True)
class EvaluationInputs:
    """The environment variables, the time in Unix seconds, and a source of random integers from 0 up to a bound."""

    environment: Mapping[str, str] = field(repr=False)
    now: float
    random_below: Callable[[int], int]
