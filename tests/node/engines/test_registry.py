"""The registries of secrets engines and auth methods."""

import pytest
from support.harness.mounted import build_mount

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry


@pytest.mark.parametrize("name", sorted(registry.BUILTIN))
def test_every_engine_loads_under_its_name(name):
    engine = registry.load_engine_type(name)
    assert engine.name == name
    assert not engine.is_auth
    paths = engine.paths_for(build_mount(name)) if engine.paths_for else engine.paths
    assert paths
    assert all(path.help for path in paths)


@pytest.mark.parametrize("name", sorted(auth_registry.BUILTIN))
def test_every_auth_method_loads_under_its_name(name):
    method = auth_registry.load_auth_method(name)
    assert method.name == name
    assert method.is_auth
    assert any(path.unauthenticated for path in method.paths)
    assert all(path.help for path in method.paths)


def test_every_alias_refers_to_an_existing_engine():
    for kind, options in registry.ALIASES.values():
        registry.load_engine_type(kind).prepare(build_mount(kind, options=options))


@pytest.mark.integration
def test_unregistered_name_raises_key_error():
    for name in ("", "kv-v2", "../kv", "os"):
        for load in (registry.load_engine_type, auth_registry.load_auth_method):
            with pytest.raises(KeyError):
                load(name)
