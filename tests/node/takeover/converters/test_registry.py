"""The registry of converters."""

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry
from strongroom_node.takeover.context import MountConverter
from strongroom_node.takeover.converters import registry


def test_each_converter_loads_and_belongs_to_a_mount_type():
    assert registry.ENGINES.keys() <= {*engine_registry.BUILTIN, "identity"}
    assert registry.AUTH_METHODS.keys() <= {*auth_registry.BUILTIN, "token"}
    for module in (*registry.ENGINES.values(), *registry.AUTH_METHODS.values()):
        assert isinstance(registry.load_attribute(f"{module}:CONVERTER"), MountConverter)
