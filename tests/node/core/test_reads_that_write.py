"""Every request that changes state, including a read, waits for its audit record first."""

import inspect
import re

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.path import Where


def _opens_transaction(handler) -> bool:
    """Return whether a handler, or a function that it calls in its own module or as `sibling.function`, opens a transaction."""
    handler = getattr(handler, "func", handler)  # unwrap a partial
    module = inspect.getmodule(handler)
    texts, visited = [inspect.getsource(handler)], {handler.__name__}
    for text in texts:
        for name in re.findall(r"\b(\w+)\(", text):
            callee = getattr(module, name, None)
            if name not in visited and inspect.isfunction(callee) and callee.__module__ == module.__name__:
                visited.add(name)
                texts.append(inspect.getsource(callee))
        for module_name, name in re.findall(r"await (\w+)\.(\w+)\(", text):
            sibling = getattr(module, module_name, None)
            is_sibling = inspect.ismodule(sibling) and sibling.__package__ == module.__package__
            if is_sibling and ".transaction()" in inspect.getsource(getattr(sibling, name)):
                return True
    return any(".transaction()" in text for text in texts)


@pytest.mark.integration
async def test_reads_that_write_are_declared_active_only():
    """The pipeline recognizes them by this declaration, and no standby starts them needlessly."""
    async with running_node() as node:
        core = node.core
        names = [
            (name, kind == "auth") for kind in ("auth", "secret") for name in core.components.plugins.list_names(kind)
        ]
        names += [("token", True), ("cubbyhole", False), ("identity", False), ("system", False)]
        engine_types = [core.components.plugins.find_type(name, is_auth=is_auth) for name, is_auth in names]
        declared_nodes = {
            f"{kind.name}: {path.pattern}": path.where
            for kind in engine_types
            for path in kind.paths
            for handler in (path.read, path.list, path.scan)
            if handler is not None and _opens_transaction(handler)
        }
    assert "transit: backup/{name}" in declared_nodes
    assert "jwt: oidc/callback" in declared_nodes
    assert {name for name, where in declared_nodes.items() if where is not Where.ACTIVE} == set()
