"""Find the places in the server's source that read all keys of a stored collection without yielding."""

import ast
from pathlib import Path

import strongroom_node

SOURCE = Path(strongroom_node.__file__).parent
OTHER_PROGRAMS = {"agent", "cli", "handback", "manual", "recovery", "takeover"}
"""These packages do not run on a server's event loop."""

PAGED_METHODS = {"list_page", "walk", "names"}
"""Their third parameter is a limit."""
RECORDS_METHODS = {"names", "all", "load_all", "scan"}
VIEW_METHODS = {"list_page", "walk", "load_records", "list_changes", "count"}


def find_collections(source: str) -> set[str]:
    """Return the expression that names each collection that a module lists whole."""
    nodes = list(ast.walk(ast.parse(source)))
    loops = [node for node in nodes if isinstance(node, ast.While) and not _yields(node)]
    repeated = {node for loop in loops for node in ast.walk(loop)}
    calls = [node for node in nodes if isinstance(node, ast.Call) and (node in repeated or not _has_fixed_limit(node))]
    return set(filter(None, map(_name_collection, calls)))


def find_sites() -> set[str]:
    """Return `module:collection` for the whole server."""
    sites = set()
    for path in SOURCE.rglob("*.py"):
        module = path.relative_to(SOURCE).with_suffix("")
        source = path.read_text()
        has_call = "RecordScan(" in source or any(f".{name}(" in source for name in RECORDS_METHODS | VIEW_METHODS)
        if has_call and module.parts[0] not in OTHER_PROGRAMS:
            sites |= {f"{module}:{collection}" for collection in find_collections(source)}
    return sites


def _yields(loop: ast.While) -> bool:
    return any(isinstance(node, ast.Await | ast.AsyncFor | ast.Yield) for node in ast.walk(loop))


def _has_fixed_limit(call: ast.Call) -> bool:
    """Return whether a call has a limit other than the client's, which may be absent."""
    limits = [*call.args[2:3], *(keyword.value for keyword in call.keywords if keyword.arg == "limit")]
    is_paged = getattr(call.func, "attr", "") in PAGED_METHODS
    return is_paged and any(text != "limit" and "-1" not in text for text in map(ast.unparse, limits))


def _name_collection(call: ast.Call) -> str:
    if isinstance(call.func, ast.Name) and call.func.id == "RecordScan":
        return _abbreviate(call.args[1])
    if not isinstance(call.func, ast.Attribute):
        return ""
    method = call.func.attr
    receiver = ast.unparse(call.func.value)
    if method in RECORDS_METHODS and call.args:
        return receiver
    if method not in VIEW_METHODS or receiver == "os" or (method == "count" and "view" not in receiver):
        return ""
    return (_abbreviate(call.args[0]) if call.args else "") or _abbreviate(call.func.value)


def _abbreviate(node: ast.expr) -> str:
    """Return the first name or text in an expression, which is usually the constant with the prefix."""
    match node:
        case (
            ast.BinOp(left=first)
            | ast.JoinedStr(values=[first, *_])
            | ast.FormattedValue(value=first)
            | ast.Call(func=first)
        ):
            return _abbreviate(first)
        case ast.Constant(value=text) | ast.Attribute(attr=text):
            return str(text)
    return ast.unparse(node)
