"""The state of an evaluation that a function can receive as its first argument."""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from strongroom_node.agent.template.inputs import EvaluationInputs
from strongroom_node.gotemplate import EvaluationBudget
from strongroom_node.gotemplate.times import Time

if TYPE_CHECKING:
    from strongroom_node.agent.template.regex import Regex


@dataclass(frozen=True, slots=True)
class FunctionContext:
    """The inputs and the step budget of one evaluation."""

    inputs: EvaluationInputs
    budget: EvaluationBudget
    _regexes: dict[str, Regex] = field(default_factory=dict, repr=False)

    def read_time(self) -> Time:
        """Return the current time in UTC."""
        return Time(round(self.inputs.now * 1e6) * 1000)

    def compile_regex(self, pattern: str) -> Regex:
        """Compile a pattern, at most once for each evaluation. Raises FunctionError."""
        from strongroom_node.agent.template.regex import Regex  # noqa: PLC0415 - few templates need RE2

        if pattern not in self._regexes:
            self._regexes[pattern] = Regex(pattern, self.budget)
        return self._regexes[pattern]
