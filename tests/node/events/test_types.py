"""The list of event types is complete, and shows which patterns cannot match."""

import pytest

from strongroom_node.engines.database import events as database_events
from strongroom_node.engines.kv import events as kv_events
from strongroom_node.events.types import BUILTIN_TYPES, list_unmatched_patterns


def test_every_operation_of_the_engines_is_a_builtin_type():
    assert {f"kv-v2/{name}" for name in kv_events._PREFIXES} < BUILTIN_TYPES
    assert {f"database/{name}" for name in database_events._PATH_PREFIXES} < BUILTIN_TYPES


@pytest.mark.parametrize(("has_plugins", "unmatched"), [(False, ["kv/*", "lease/revoke"]), (True, ["lease/revoke"])])
def test_unknown_type_is_unmatched_unless_a_plugin_could_send_it(has_plugins, unmatched):
    patterns = ["*", "kv*", "*/data-write", "kv/*", "lease/revoke", "lease/revoked"]
    assert list_unmatched_patterns(patterns, has_plugins=has_plugins) == unmatched
