"""List the SDK names that a release pins. `python sdk_names.py` adds them to `released_names.txt`.

A definition is `name`, `Class.member`, or either with `(keyword,...)`. Whatever starts with an underscore is private,
including a module, unless `sdk.api` exports it.
"""

import ast
import inspect
from collections.abc import Iterator
from pathlib import Path

from strongroom_node.sdk import api

SDK_DIRECTORY = Path(api.__file__).parent
VECTOR = Path(__file__).parents[2] / "vectors" / "released_names.txt"


def read_released_definitions() -> dict[str, list[str]]:
    return {module: definitions for module, *definitions in map(str.split, VECTOR.read_text().splitlines())}


def list_definitions(statements: list[ast.stmt]) -> Iterator[str]:
    """Yield the public definitions in the body of a module or class."""
    for node in statements:
        match node:
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) if not name.startswith("_"):
                keywords = [a.arg for a in (*node.args.args, *node.args.kwonlyargs) if a.arg not in {"self", "cls"}]
                is_setter = any(ast.unparse(decorator).endswith(".setter") for decorator in node.decorator_list)
                yield f"{name}({','.join(keywords)})" if keywords and not is_setter else name
            case ast.ClassDef(name) if not name.startswith("_"):
                yield name
                yield from (f"{name}.{member}" for member in list_definitions(node.body))
            case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)) if not name.startswith("_"):
                yield name


def list_current_definitions(directory: Path = SDK_DIRECTORY) -> dict[str, list[str]]:
    definitions = {}
    for path in sorted(directory.rglob("*.py")):
        parts = [part for part in path.relative_to(directory).with_suffix("").parts if part != "__init__"]
        if not any(part.startswith("_") for part in parts):
            module = ".".join(["strongroom_node.sdk", *parts])
            definitions[module] = list(list_definitions(ast.parse(path.read_text()).body))
    exported = definitions.setdefault(api.__name__, [])
    for name in api.__all__:
        value = getattr(api, name)
        if (
            inspect.isclass(value)
            and value.__module__ not in definitions
            and value.__module__.startswith("strongroom_")
        ):
            exported += list_definitions(ast.parse(inspect.getsource(value)).body)
        exported.append(name)
    return definitions


def pin_current_definitions() -> None:
    released = read_released_definitions()
    for module, definitions in list_current_definitions().items():
        released[module] = list(dict.fromkeys([*released.get(module, ()), *definitions]))
    VECTOR.write_text("".join(" ".join([module, *released[module]]) + "\n" for module in sorted(released)))


if __name__ == "__main__":
    pin_current_definitions()
