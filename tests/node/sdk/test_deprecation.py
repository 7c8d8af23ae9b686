"""Module paths, names, keywords and attributes of earlier releases keep working, and warn with their successor."""

import importlib
import inspect
from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import open_memory

from strongroom_node.core.mounts.connections import ExternalSystem
from strongroom_node.core.mounts.system_view import MountSystemView
from strongroom_node.expiration.intents import LeaseIntent
from strongroom_node.http.deferred_body import DeferredBody
from strongroom_node.http.json_limits import UNAUTHENTICATED_BYTES_MAX
from strongroom_node.http.settings import JSONLimits
from strongroom_node.sdk import errors
from strongroom_node.sdk.api import (
    Engine,
    EngineType,
    Intent,
    Path,
    Records,
    Response,
    SystemView,
    Text,
    TokenParams,
    Where,
)
from strongroom_node.sdk.cloud.aws.client import AWS
from strongroom_node.sdk.cloud.aws.rotation import KeyRotation
from strongroom_node.sdk.connections import HealthTracker
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.sdk.deprecation import MOVED_MODULES, renamed_parameters
from strongroom_node.sdk.fields import CasePreservingName
from strongroom_node.sdk.jwt.provider_cache import ProviderCache
from strongroom_node.sdk.ldap.connection import Connection
from strongroom_node.sdk.names.username_functions import bind_functions
from strongroom_node.sdk.names.validation import is_normalized_username
from strongroom_node.sdk.reservations import Reservation
from strongroom_node.sdk.response import build_not_found_response, build_top_level_response
from strongroom_node.sdk.rotation import root
from strongroom_node.sdk.rotation.cron import Schedule, read_schedule
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_node.sdk.web.response import WebRequestFailed, WebResponseTooLarge

FIELDS = {"name": Text("The name.")}


def run_import(statement):
    names = {}
    exec(statement, names)
    return names


@pytest.mark.parametrize(
    ("module", "name", "successor"),
    [
        ("errors", "SystemAway", "errors.SystemUnreachable"),
        ("records", "Decide", "records.RecordBuilder"),
        ("cidr", "parse_cidrs", "parsing.cidr.parse_cidrs"),
        ("cidr", "address_in", "parsing.cidr.is_address_allowed"),
        ("rotation", "rotate", "rotation.passwords.rotate"),
        ("rotation", "Keeper", "rotation.passwords.RotationTarget"),
        ("connections", "Connection", "connections.HealthTracker"),
        ("token_fields", "REPLACED_FIELDS", "token_fields.DEPRECATED_TOKEN_FIELDS"),
        ("concurrency.loading", "load", "concurrency.loading.import_in_thread"),
        ("loading", "load", "concurrency.loading.import_in_thread"),
        ("parsing.byte_count", "count", "parsing.byte_count.count_byte_up_to"),
        ("concurrency.pacing", "pace", "concurrency.pacing.iter_time_sliced"),
        ("timestamps", "micros", "parsing.timestamps.seconds_to_micros"),
        ("marks", "count", "parsing.byte_count.count_byte_up_to"),
    ],
)
def test_deprecated_name_is_an_alias_of_its_replacement_and_warns_on_import(module, name, successor):
    successor = f"strongroom_node.sdk.{successor}"
    with pytest.warns(DeprecationWarning, match=f"sdk.{module}.{name} is deprecated: use {successor}$") as caught:
        imported = run_import(f"from strongroom_node.sdk.{module} import {name}")[name]
    successor_module, _, successor_name = successor.rpartition(".")
    assert imported is getattr(importlib.import_module(successor_module), successor_name)
    assert {warning.filename for warning in caught} == {"<string>"}


@pytest.mark.parametrize(
    ("module", "name", "value"),
    [
        ("aws", "RETRY_DELAY_SECONDS", 0.25),
        ("cloud.rest", "CONSISTENCY_DELAY_SECONDS_MAX", 5.0),
        ("aws_rotation", "Change", KeyRotation),
        ("aws_rotation", "KeyNotPropagated", root.KeyNotPropagated),
        ("aws_rotation", "NotYet", root.KeyNotPropagated),
        ("aws_rotation", "TASK", root.TASK),
        ("aws_rotation", "TASK_SECONDS", 30.0),
        ("rotation.root", "TASK_SECONDS", 30.0),
        ("aws", "MISSING", "NoSuchEntity"),
        ("certificates", "UNREADABLE", PARSE_ERRORS),
        ("fields", "WrittenName", CasePreservingName),
        ("names", "is_plain", is_normalized_username),
        ("web", "WebFailed", WebRequestFailed),
        ("web_answer", "WebFailed", WebRequestFailed),
        ("web.response", "WebTooLarge", WebResponseTooLarge),
    ],
)
def test_deprecated_name_keeps_its_value(module, name, value):
    with pytest.warns(DeprecationWarning, match=f"{name} is deprecated"):
        assert run_import(f"from strongroom_node.sdk.{module} import {name}")[name] == value


def test_deprecated_aws_rotation_records_keep_their_storage_prefix():
    with pytest.warns(DeprecationWarning, match="CHANGE is deprecated"):
        assert run_import("from strongroom_node.sdk.aws_rotation import CHANGE")["CHANGE"].prefix == "root-rotation"


@pytest.mark.parametrize(
    ("function", "keyword"),
    [
        (Connection.search, "asked"),
        (ProviderCache, "ask"),
        (bind_functions, "given"),
        (Reservation.give_up, "name"),
        (AWS.ask, "action"),
        (Records.change, "decide"),
        (Records.paths, "decide"),
        (DeferredBody.read, "is_known"),
        (MountSystemView.intend, "again_seconds"),
    ],
)
def test_function_signature_includes_the_deprecated_keyword(function, keyword):
    assert keyword in inspect.signature(function).parameters


def test_renamed_symbol_of_a_module_that_moved_to_the_client_is_still_importable():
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


def test_star_import_of_a_moved_module_imports_its_names_with_a_warning():
    with pytest.warns(DeprecationWarning, match="is deprecated"):
        assert "parse_size" in run_import("from strongroom_node.sdk.sizes import *")


@pytest.mark.integration
def test_every_moved_module_is_importable_under_its_old_name_without_a_file():
    for name in MOVED_MODULES:
        assert not hasattr(importlib.import_module(f"strongroom_node.sdk.{name}"), "__file__")


@pytest.mark.parametrize(
    ("cls", "arguments", "name", "successor", "value"),
    [
        (Path, ["roles"], "answer", "response_fields", FIELDS),
        (Path, ["roles"], "again", "rebuild_response", print),
        (Path, ["roles"], "unrecorded", "unaudited_fields", frozenset({"key"})),
        (Path, ["roles"], "opaque", "usage_omits_path_params", True),
        (Path, ["roles"], "works_on_hold", "allowed_during_takeover_hold", True),
        (Path, ["roles"], "offered_if", "ui_shown_if", ({"exportable": True},)),
        (Path, ["roles"], "topics", "form_sections", {"Keys": "key_*"}),
        (Path, ["roles"], "unlisted", "ui_hidden", True),
        (EngineType, ["notes", "", Engine], "connections", "list_external_systems", print),
        (EngineType, ["notes", "", Engine], "periodic_on_hold", "periodic_during_takeover_hold", print),
        (EngineType, ["notes", ""], "make", "create", Engine),
        (Schedule, [], "line", "expression", "0 3 * * *"),
    ],
)
def test_deprecated_field_works_as_keyword_and_attribute_and_warns_at_the_caller(
    cls, arguments, name, successor, value
):
    current = cls(*arguments, **{successor: value})
    with pytest.warns(
        DeprecationWarning, match=f"keyword {name} of {cls.__name__} is deprecated: use {successor}$"
    ) as by_keyword:
        assert cls(*arguments, **{name: value}) == current
    with pytest.warns(
        DeprecationWarning, match=f"{cls.__name__}.{name} is deprecated: use {successor}$"
    ) as by_attribute:
        assert getattr(current, name) is value
    assert [warning.filename for warning in (*by_keyword, *by_attribute)] == [__file__, __file__]


def test_deprecated_method_calls_its_replacement_and_warns_at_the_caller():
    with pytest.warns(DeprecationWarning, match="TokenParams.adding is deprecated: use with_policies$") as caught:
        assert TokenParams().adding(policies=["web"]).policies == ("web",)
    assert [warning.filename for warning in caught] == [__file__]


def test_records_accept_and_expose_their_prefix_under_the_deprecated_name():
    with pytest.warns(DeprecationWarning, match="use prefix$"):
        assert Records(folder="role/", kind=TokenParams).folder == "role/"


def test_function_that_moved_to_the_client_accepts_its_deprecated_keyword():
    with pytest.warns(DeprecationWarning, match="use strongroom_client.common.pem_files.diagnose_pem$"):
        fault_in = run_import("from strongroom_node.sdk.pem_files import fault_in")["fault_in"]
    with pytest.warns(DeprecationWarning, match="use pem_type$"):
        assert fault_in(b"", "ca.pem", wanted="CERTIFICATE").startswith("ca.pem")


@pytest.mark.parametrize(("name", "member"), [("OWN", Where.LOCAL), ("USUAL", Where.DEFAULT), ("ANY", Where.ANY_NODE)])
def test_deprecated_enum_member_is_listed_and_warns_at_the_caller(name, member):
    with pytest.warns(DeprecationWarning, match=f"Where.{name} is deprecated: use {member.name}$") as caught:
        assert getattr(Where, name) is Where[name] is member
    assert [warning.filename for warning in caught] == [__file__, __file__]
    assert Where(name.lower()) is Where[member.name] is member
    assert {name, member.name} <= set(dir(Where))


def test_star_import_of_the_api_includes_its_deprecated_names():
    assert run_import("from strongroom_node.sdk.api import *")["WebFailed"] is WebRequestFailed


def test_star_import_of_the_web_package_includes_its_deprecated_names():
    with pytest.warns(DeprecationWarning, match="WebFailed is deprecated"):
        assert run_import("from strongroom_node.sdk.web import *")["WebFailed"] is WebRequestFailed


def test_renamed_field_can_still_be_passed_as_a_positional_argument():
    assert EngineType("notes", "", Engine).create is Engine


def test_replace_changes_a_renamed_field_under_either_name():
    assert replace(Path("roles"), response_fields=FIELDS).response_fields == FIELDS
    with pytest.warns(DeprecationWarning, match="use response_fields$"):
        assert replace(Path("roles"), answer=FIELDS).response_fields == FIELDS


def test_function_accepts_a_deprecated_keyword_with_a_warning():
    @renamed_parameters(delay="timeout")
    def wait(name, timeout=1):
        return name, timeout

    assert wait("a", timeout=2) == wait("a", 2) == ("a", 2)
    with pytest.warns(DeprecationWarning, match="use timeout$"):
        assert wait("a", delay=2) == ("a", 2)


@pytest.mark.parametrize(("members", "expected"), [({}, False), ({"tells_case": property(lambda _: True)}, True)])
def test_overriding_the_deprecated_tells_case_property_sets_has_case_sensitive_names(members, expected):
    plugin_class = type("Plugin", (Engine,), members)
    assert object.__new__(plugin_class).has_case_sensitive_names is expected


@pytest.mark.parametrize(
    ("classes", "name", "successor"),
    [
        ((SystemView, MountSystemView), "connection", "get_health_tracker"),
        ((SystemView, MountSystemView), "intend", "prepare_intent"),
        ((SystemView, MountSystemView), "retry_removals", "retry_revocations"),
        ((SystemView, MountSystemView), "require_no_hold", "require_no_takeover_hold"),
        ((Records,), "change", "update_from_request"),
        ((SystemView, MountSystemView), "task", "get_task"),
        ((HealthTracker, ExternalSystem), "require", "require_reachable"),
        ((Intent, LeaseIntent), "settle", "issue_lease"),
        ((DeferredBody,), "pass_on", "read_forwarded_fields"),
        ((Schedule,), "is_open", "is_in_window"),
    ],
)
def test_deprecated_method_of_a_protocol_and_its_implementation_calls_the_successor(classes, name, successor):
    instance = SimpleNamespace(**{successor: lambda *args, **kwargs: (args, kwargs)})
    for cls in classes:
        with pytest.warns(DeprecationWarning, match=f"{cls.__name__}.{name} is deprecated: use {successor}$") as caught:
            assert getattr(cls, name)(instance, 1, system="pg") == ((1,), {"system": "pg"})
        assert [warning.filename for warning in caught] == [__file__]


@pytest.fixture
async def view():
    store = await open_memory(FakeClock())
    yield store.barrier.view("logical/")
    await store.close()


async def test_deprecated_storage_methods_work_and_warn_at_the_caller(view):
    with pytest.warns(DeprecationWarning, match="StorageView.within is deprecated: use sub_view$") as caught:
        nested = view.within(path="a/")
    with view.transaction() as tx:
        with pytest.warns(DeprecationWarning, match="Transaction.at is deprecated: use for_view$"):
            tx.at(other=nested).put("k", b"value")
        with pytest.warns(DeprecationWarning, match="Transaction.unapplied is deprecated: use list_unapplied_keys$"):
            assert tx.unapplied(folder="a/") == ["k"]
    await tx.commit()
    with pytest.warns(DeprecationWarning, match="StorageView.table is deprecated: use load_records$"):
        assert view.table(folder="a/", decode=bytes, known={})["k"].value == b"value"
    assert [warning.filename for warning in caught] == [__file__]


async def test_deprecated_methods_of_a_deferred_body_accept_the_deprecated_keyword():
    text = "a" * UNAUTHENTICATED_BYTES_MAX
    body = DeferredBody(msgspec.json.encode({"a": text}), "application/json", JSONLimits(9, 9, 9))
    with pytest.warns(DeprecationWarning, match="DeferredBody.read is deprecated: use decode$") as caught:
        assert await body.read(is_known=True) == {"a": text}
    with pytest.warns(DeprecationWarning, match="use has_media_type$"):
        assert body.is_one_of(frozenset({"application/json"}), is_known=True)
    with pytest.warns(DeprecationWarning, match="use has_media_type$"), pytest.raises(errors.RequestTooLarge):
        body.is_one_of(frozenset({"application/json"}), is_known=False)
    assert [warning.filename for warning in caught] == [__file__]


def test_read_schedule_accepts_its_deprecated_keyword():
    with pytest.warns(DeprecationWarning, match="use expression$"):
        assert read_schedule(line="0 3 * * *", window_seconds=0, now=0) == Schedule("0 3 * * *")


def test_passwords_constructor_still_accepts_the_keywords_of_earlier_releases():
    current = Account(username="a")
    inactive = Account(username="b")
    passwords = Passwords(given=current, other=inactive, next="new", refusals=2)
    assert (passwords.current_account, passwords.inactive_account) == (current, inactive)
    assert (passwords.pending_password, passwords.rejection_count) == ("new", 2)
    initial = Passwords.for_account(current, inactive_account=inactive)
    assert initial.with_pending_password("new", rejection_count=2) == passwords


def test_response_constructor_still_accepts_the_flat_and_missing_keywords():
    assert build_top_level_response({"a": 1}) == Response(data={"a": 1}, flat=True)
    assert build_not_found_response(warnings=["gone"]) == Response(warnings=["gone"], missing=True)


def test_records_paths_accepts_the_deprecated_hints():
    records = Records("role/", Account)
    with pytest.warns(DeprecationWarning, match="is deprecated") as warnings:
        *_, path = records.paths(
            "role/{name}", fields={"name": Text()}, help="", read=print, topics={"Keys": "key_*"}, unlisted=True
        )
    assert path.form_sections == {"Keys": "key_*"}
    assert path.ui_hidden
    assert {warning.filename for warning in warnings} == {__file__}
