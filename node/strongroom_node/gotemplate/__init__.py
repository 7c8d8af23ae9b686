"""Go's `text/template` language, with source positions and limits.

    tree = parse("Hello, {{ .Name | printf `%q` }}", BUILTINS)
    text = Evaluator(tree, BUILTINS, EvaluationBudget()).render({"Name": "Ann"})

A function is a Python callable; its annotations give the Go types of its parameters (`signatures.py`). `values.py` maps
Go's types to Python's. The package imports only the standard library, and performs no I/O.

Source: https://pkg.go.dev/text/template
"""

from strongroom_node.gotemplate.builtin_functions import BUILTINS
from strongroom_node.gotemplate.errors import FunctionError, MissingValueError, TemplateError
from strongroom_node.gotemplate.evaluator import Evaluator, MissingKey
from strongroom_node.gotemplate.lexer import Syntax
from strongroom_node.gotemplate.limits import EvaluationBudget
from strongroom_node.gotemplate.nil_guard import NilGuard
from strongroom_node.gotemplate.nodes import Tree
from strongroom_node.gotemplate.parser import parse
from strongroom_node.gotemplate.signatures import Function

__all__ = [
    "BUILTINS",
    "EvaluationBudget",
    "Evaluator",
    "Function",
    "FunctionError",
    "MissingKey",
    "MissingValueError",
    "NilGuard",
    "Syntax",
    "TemplateError",
    "Tree",
    "parse",
]
