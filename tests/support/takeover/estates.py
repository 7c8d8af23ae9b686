"""Estates: functions that build state through the old server's API, and return what applications hold."""

import pytest

ESTATES = {}
"""By file and name: the function, the products that it needs, and whether it needs the root namespace."""

LEGACY_ESTATES = set()
"""The estates that Vault 1.1.3 builds if the source is `vault_file` or `vault_upgraded`, so that they have old records."""


def estate(build=None, *, products=("vault", "openbao"), root_only=False, legacy=False):
    """Turn `build(source)` into a fixture of the same name, whose value is its result. It runs before the backup."""
    if build is None:
        return lambda function: estate(function, products=products, root_only=root_only, legacy=legacy)
    key = build.__code__.co_filename, build.__name__
    ESTATES[key] = build, products, root_only
    if legacy:
        LEGACY_ESTATES.add(key)

    @pytest.fixture(name=build.__name__)
    def get_result(server):
        return server.estates[key].result()

    return get_result


def can_build(key, source_name):
    _, products, root_only = ESTATES[key]
    return source_name.partition("_")[0] in products and not (root_only and source_name == "openbao_namespace")


def list_estates(item):
    """Return the keys of the estates that a test uses."""
    return ESTATES.keys() & {(str(item.path), fixture) for fixture in item.fixturenames}
