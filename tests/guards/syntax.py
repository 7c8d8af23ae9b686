"""Find the guards of a module, and rewrite it so that each can be observed and disabled.

A guard is one of these, inside a function:

- the condition of an `if` that raises, or returns `None` or `False`; each operand of `or` counts separately
- an operand of `and` in a value that is returned, or assigned to a name that starts with `is_`
- a statement that calls a function named `require_…`, `check_…`, `validate_…` or `verify_…`
"""

import ast
import re
from collections.abc import Container
from dataclasses import dataclass
from pathlib import Path

SWITCH_NAME = "__guards__"
CHECKING_FUNCTION = re.compile(r"_?(require|check|validate|verify)(_|$)")


@dataclass(frozen=True)
class Guard:
    path: Path
    line: int
    text: str


class GuardRewriter(ast.NodeTransformer):
    """Route the guards in `lines` (None for all) through the `Switch`, which knows each by its index in `guards`."""

    def __init__(self, path: Path, lines: Container[int] | None, guards: list[Guard]) -> None:
        self._path = path
        self._lines = lines
        self._guards = guards
        self._function_depth = 0

    def visit_FunctionDef(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> ast.AST:
        self._function_depth += 1
        self.generic_visit(node)
        self._function_depth -= 1
        return node

    visit_AsyncFunctionDef = visit_FunctionDef

    def visit_If(self, node: ast.If) -> ast.AST:
        if _is_rejection(node.body[-1]):
            node.test = self._wrap_operands(node.test, ast.Or, "reject_if", "if")
        return self.generic_visit(node)

    def visit_Return(self, node: ast.Return | ast.Assign) -> ast.AST:
        if isinstance(node.value, ast.BoolOp) and isinstance(node.value.op, ast.And):
            node.value = self._wrap_operands(node.value, ast.And, "reject_unless", "and")
        return node

    def visit_Assign(self, node: ast.Assign) -> ast.AST:
        return self.visit_Return(node) if _get_last_name(node.targets[0]).lstrip("_").startswith("is_") else node

    def visit_Expr(self, node: ast.Expr) -> ast.AST:
        call = node.value.value if isinstance(node.value, ast.Await) else node.value
        if isinstance(call, ast.Call) and CHECKING_FUNCTION.match(_get_last_name(call.func)) and self._is_chosen(node):
            context = self._call_switch("reject_on_error", node, "call")
            return ast.copy_location(ast.With([ast.withitem(context)], [node]), node)
        return node

    def _wrap_operands(self, node: ast.expr, operator: type[ast.boolop], method: str, label: str) -> ast.expr:
        if isinstance(node, ast.BoolOp) and isinstance(node.op, operator):
            node.values = [self._wrap_operands(operand, operator, method, label) for operand in node.values]
            return node
        return self._call_switch(method, node, label, node) if self._is_chosen(node) else node

    def _is_chosen(self, node: ast.expr | ast.stmt) -> bool:
        span = range(node.lineno, node.end_lineno + 1)
        return self._function_depth > 0 and (self._lines is None or any(line in self._lines for line in span))

    def _call_switch(self, method: str, node: ast.expr | ast.stmt, label: str, *arguments: ast.expr) -> ast.expr:
        index = ast.Constant(len(self._guards))
        self._guards.append(Guard(self._path, node.lineno, f"{label} {ast.unparse(node)}"))
        function = ast.Attribute(ast.Name(SWITCH_NAME, ast.Load()), method, ast.Load())
        return ast.copy_location(ast.Call(function, [index, *arguments], []), node)


def _is_rejection(statement: ast.stmt) -> bool:
    if isinstance(statement, ast.Return):
        return statement.value is None or ast.unparse(statement.value) in {"None", "False"}
    return isinstance(statement, ast.Raise)


def _get_last_name(node: ast.expr) -> str:
    return node.attr if isinstance(node, ast.Attribute) else getattr(node, "id", "")
