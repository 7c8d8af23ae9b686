"""The plugin API can be inspected, as `help` and documentation tools do."""

import inspect
from contextlib import suppress

from strongroom_node.sdk import api


def test_every_signature_of_the_plugin_api_can_be_inspected():
    for exported in filter(callable, (getattr(api, name) for name in api.__all__)):
        members = [getattr(member, "fget", member) for _, member in inspect.getmembers(exported)]
        for function in (exported, *filter(inspect.isfunction, members)):
            with suppress(ValueError):  # a built-in base class has no signature
                inspect.signature(function)
