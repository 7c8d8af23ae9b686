"""Whatever changes something waits for its audit record before it does, reads too."""

import inspect
import re

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.path import Where


def _opens_transaction(handler) -> bool:
    """Whether a handler, or what it calls in its own module, begins a transaction."""
    handler = getattr(handler, "func", handler)  # of a partial
    module = inspect.getmodule(handler)
    texts, known = [inspect.getsource(handler)], {handler.__name__}
    for text in texts:
        for name in re.findall(r"\b(\w+)\(", text):
            found = getattr(module, name, None)
            if name not in known and inspect.isfunction(found) and found.__module__ == module.__name__:
                known.add(name)
                texts.append(inspect.getsource(found))
    return any(".transaction()" in text for text in texts)


@pytest.mark.integration
async def test_reads_that_write_are_the_active_nodes():
    """By that the pipeline knows them, and no other node begins them in vain."""
    async with running_node() as node:
        core = node.core
        names = [
            (name, kind == "auth") for kind in ("auth", "secret") for name in core.components.plugins.list_names(kind)
        ]
        names += [("token", True), ("cubbyhole", False), ("identity", False), ("system", False)]
        kinds = [core.components.plugins.find_type(name, is_auth=is_auth) for name, is_auth in names]
        found = {
            f"{kind.name}: {path.pattern}": path.where
            for kind in kinds
            for path in kind.paths
            for handler in (path.read, path.list, path.scan)
            if handler is not None and _opens_transaction(handler)
        }
    assert "transit: backup/{name}" in found
    assert "jwt: oidc/callback" in found
    assert {name for name, where in found.items() if where is not Where.ACTIVE} == set()
