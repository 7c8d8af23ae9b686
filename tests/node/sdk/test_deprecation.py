"""Module paths and names of earlier releases keep working, and warn with their successor."""

import importlib

import pytest

from strongroom_node.sdk import errors
from strongroom_node.sdk.deprecation import MOVED_MODULES


def run_import(statement):
    names = {}
    exec(statement, names)
    return names


@pytest.mark.parametrize(
    ("module", "name", "successor"),
    [
        ("errors", "SystemAway", "errors.SystemUnreachable"),
        ("cidr", "parse_cidrs", "parsing.cidr.parse_cidrs"),
        ("cidr", "address_in", "parsing.cidr.is_address_allowed"),
        ("rotation", "rotate", "rotation.passwords.rotate"),
        ("rotation", "Keeper", "rotation.passwords.RotationTarget"),
    ],
    ids=["renamed", "moved", "moved and renamed", "now a package", "now a package and renamed"],
)
def test_released_name_is_its_successor_and_warns_at_the_import(module, name, successor):
    successor = f"strongroom_node.sdk.{successor}"
    with pytest.warns(DeprecationWarning, match=f"sdk.{module}.{name} is deprecated: use {successor}$") as caught:
        imported = run_import(f"from strongroom_node.sdk.{module} import {name}")[name]
    successor_module, _, successor_name = successor.rpartition(".")
    assert imported is getattr(importlib.import_module(successor_module), successor_name)
    assert {warning.filename for warning in caught} == {"<string>"}


def test_renamed_name_of_a_module_that_moved_to_the_client():
    with pytest.warns(DeprecationWarning, match="use strongroom_client.common.proxies.select_proxy$"):
        assert run_import("from strongroom_node.sdk.proxies import proxy_for")["proxy_for"].__name__ == "select_proxy"


@pytest.mark.parametrize("module", ["errors", "cidr", "rotation"])
def test_unknown_name_is_an_import_error(module):
    with pytest.raises(ImportError, match="cannot import name 'missing'"):
        run_import(f"from strongroom_node.sdk.{module} import missing")


def test_unknown_module_is_not_found():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("strongroom_node.sdk.missing")


def test_old_names_are_hidden_from_introspection():
    assert "SystemAway" not in dir(errors)


def test_star_import_of_a_moved_module_has_its_names():
    with pytest.warns(DeprecationWarning, match="is deprecated"):
        assert "parse_size" in run_import("from strongroom_node.sdk.sizes import *")


@pytest.mark.integration
def test_every_moved_module_has_a_successor_and_no_file():
    for name in MOVED_MODULES:
        assert not hasattr(importlib.import_module(f"strongroom_node.sdk.{name}"), "__file__")
