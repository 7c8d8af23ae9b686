"""Which conditions and calls count as guards."""

import ast
from pathlib import Path

import pytest
from guards.syntax import GuardRewriter


def list_guards(body, lines=None):
    guards = []
    source = "async def function():\n" + "".join(f"    {line}\n" for line in body.splitlines())
    GuardRewriter(Path("module.py"), lines, guards).visit(ast.parse(source))
    return [guard.text for guard in guards]


@pytest.mark.parametrize(
    ("body", "guards"),
    [
        ("if a or (b and c): raise Denied", ["if a", "if b and c"]),
        ("if a: log(); return", ["if a"]),
        ("if a: return None\nelif b: return False", ["if a", "if b"]),
        ("if a: return 0", []),
        ("if a: log()", []),
        ("return a and (b or c)", ["and a", "and b or c"]),
        ("return a or b", []),
        ("self._is_usable = a and b", ["and a", "and b"]),
        ("name = a and b", []),
        ("await self._require_sudo(a)", ["call await self._require_sudo(a)"]),
        ("key.verify(a)", ["call key.verify(a)"]),
        ("checkpoint(a)", []),
        ("name = validate_name(a)", []),
    ],
)
def test_guards_are_recognized_by_their_form(body, guards):
    assert list_guards(body) == guards


def test_only_guards_that_touch_a_chosen_line_are_rewritten():
    assert list_guards("check_a()\ncheck_b(\n  1)\ncheck_c()", lines={4}) == ["call check_b(1)"]
