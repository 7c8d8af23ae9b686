"""Estates of a handback: functions that build state through the API, and return what applications hold."""

import pytest

ESTATES = {}
"""By file and name: the function, the targets that it needs, and whether only Strongroom can build it."""


def estate(build=None, *, targets=("vault", "openbao"), strongroom_only=False):
    """Turn `build(source)` into a fixture of the same name, whose value is its result.

    It runs on Strongroom or, in the round trip, on Vault before the takeover. `source.before_handback` takes
    functions that always run on Strongroom, with the same `source`.
    """
    if build is None:
        return lambda function: estate(function, targets=targets, strongroom_only=strongroom_only)
    key = build.__code__.co_filename, build.__name__
    ESTATES[key] = build, targets, strongroom_only

    @pytest.fixture(name=build.__name__)
    def get_result(server):
        return server.estates[key].result()

    return get_result
