"""Import modules with rewritten guards, record which guards reject something, and disable one."""

import ast
import sys
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import contextmanager
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType

from guards.syntax import SWITCH_NAME, Guard, GuardRewriter


class Switch:
    """Rewrite the guards in the given lines of each module (None for all). The rewritten code calls `reject_…`."""

    def __init__(self, lines_by_module: Mapping[Path, Container[int] | None]) -> None:
        self.guards: list[Guard] = []
        self.triggered: set[int] = set()
        self.disabled: int | None = None
        self._code: dict[Path, CodeType] = {}
        for path, lines in sorted(lines_by_module.items()):
            tree = GuardRewriter(path, lines, self.guards).visit(ast.parse(path.read_text()))
            self._code[path.resolve()] = compile(ast.fix_missing_locations(tree), path.resolve(), "exec")

    def reject_if(self, index: int, condition: object) -> bool:
        if not condition:
            return False
        self.triggered.add(index)
        return index != self.disabled

    def reject_unless(self, index: int, operand: object) -> object:
        if operand:
            return operand
        self.triggered.add(index)
        return True if index == self.disabled else operand

    @contextmanager
    def reject_on_error(self, index: int) -> Iterator[None]:
        try:
            yield
        except Exception:
            self.triggered.add(index)
            if index != self.disabled:
                raise

    def install(self) -> None:
        """Serve the rewritten modules to later imports."""
        sys.meta_path.insert(0, self)

    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name.startswith("strongroom_") else None
        if spec is None or spec.origin is None or (code := self._code.get(Path(spec.origin).resolve())) is None:
            return None
        spec.loader = _RewrittenLoader(name, code, self)
        return spec


class _RewrittenLoader(SourceFileLoader):
    """Run the rewritten code, which must never reach the bytecode cache."""

    def __init__(self, name: str, code: CodeType, switch: Switch) -> None:
        super().__init__(name, code.co_filename)
        self._code = code
        self._switch = switch

    def exec_module(self, module: ModuleType) -> None:
        setattr(module, SWITCH_NAME, self._switch)
        exec(self._code, module.__dict__)
