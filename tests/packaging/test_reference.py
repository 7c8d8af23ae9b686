"""The generated reference pages match the declarations."""

import re

import pytest

from docs.generator.references import DOCS, build_pages
from docs.generator.settings import format_parameters, format_settings
from strongroom_node.agent.config.connections import _RETRY_PARAMETERS
from strongroom_node.agent.config.schema import RETRIES_DEFAULT
from strongroom_node.audit.devices.registry import COMMON_OPTIONS, OPTIONS
from strongroom_node.config import values
from strongroom_node.config.availability import SEAL_TYPES
from strongroom_node.config.decode import Parameter
from strongroom_node.config.listener import ListenerProfiling
from strongroom_node.config.load import _LOCKOUT_PARAMETERS
from strongroom_node.config.seal import _SETTING_NAMES
from strongroom_node.config.storage import CONSUL_PARAMETERS
from strongroom_node.identity.lockout import LockoutSettings
from strongroom_node.manual.api import API, build_api_page, list_apis
from strongroom_node.manual.markdown import ManualInvalid
from strongroom_node.registration import consul, lock
from strongroom_node.registration.agent import create_consul_agent
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.path import Path

pytestmark = pytest.mark.pinned_table


@pytest.mark.integration
def test_generated_pages_are_current() -> None:
    outdated = [path.name for path, text in build_pages().items() if path.read_text(encoding="utf-8") != text]
    assert not outdated, "run `make docs`"


def test_cli_reference_lists_every_variable_that_the_cli_reads() -> None:
    package = DOCS.parent / "node" / "strongroom_node"
    source = "\n".join(path.read_text() for name in ("cli", "client") for path in (package / name).rglob("*.py"))
    variables = set(re.findall(r'\b(?:get_variable|is_true)\([\w.]+, "(\w+)"\)', source))
    listed = set(re.findall(r"^\| `VAULT_(\w+)`", (DOCS / "reference/cli.md").read_text(), re.MULTILINE))
    assert variables
    assert not variables - listed


@pytest.mark.parametrize(
    ("name", "description", "message"),
    [("a", "", "has no description"), ("when_inconsistent", "`fail` or `retry`.", "lacks its value `forward`")],
)
def test_generation_fails_for_an_incompletely_described_setting(name, description, message) -> None:
    with pytest.raises(ManualInvalid, match=message):
        format_parameters({name: Parameter(values.read_string, description)})


def test_generation_fails_for_a_dataclass_setting_without_a_docstring() -> None:
    with pytest.raises(ManualInvalid, match="unauthenticated_pprof_access has no description"):
        format_settings(ListenerProfiling)


@pytest.mark.integration
def test_every_path_and_field_of_the_api_has_a_description() -> None:
    pages = {api.name: build_api_page(api) for api in list_apis()}
    assert "## `pki/roles/{name}`" in pages["secrets-pki"]
    assert "`POST`: Submit a share of the unseal key. Needs no token." in pages["sys"]


@pytest.mark.parametrize(
    ("path", "subject"),
    [
        (Path("a"), "x/a: help"),
        (Path("a/{b}", help="A."), "x/a/{b}: b"),
        (Path("a", fields={"c": Text()}, help="A."), "x/a: c"),
        (Path("a", response_fields={"d": Text()}, help="A."), "x/a: d"),
    ],
)
def test_generation_fails_for_an_undescribed_path_or_field(path, subject) -> None:
    with pytest.raises(ManualInvalid, match=re.escape(subject)):
        build_api_page(API("x", "x", "x/", lambda: [path]))


def test_handwritten_pages_name_every_setting_of_the_seals_and_audit_devices() -> None:
    names_by_page = {
        "reference/seals.md": {name for kind in SEAL_TYPES for name in _SETTING_NAMES[kind].split()},
        "operations/audit-logging.md": COMMON_OPTIONS.union(*OPTIONS.values()),
    }
    for page, names in names_by_page.items():
        text = (DOCS / page).read_text()
        assert not {name for name in names if not re.search(rf"\b{name}\b", text)}, page


def test_documented_defaults_match_the_code() -> None:
    lockout = LockoutSettings()
    phrases = [
        (CONSUL_PARAMETERS["address"], f"`{create_consul_agent({}, {}).base_url.removeprefix('http://')}` by default"),
        (
            CONSUL_PARAMETERS["session_ttl"],
            f"{lock.SESSION_TTL_SECONDS:g}s by default, and at least {lock.SESSION_TTL_SECONDS_MIN:g}s",
        ),
        (
            CONSUL_PARAMETERS["check_timeout"],
            f"{consul.CHECK_TTL_SECONDS:g}s by default, and at least {consul.CHECK_TTL_SECONDS_MIN:g}s",
        ),
        (_LOCKOUT_PARAMETERS["lockout_threshold"], f" {lockout.threshold} by default"),
        (_LOCKOUT_PARAMETERS["lockout_duration"], f" {lockout.duration / 60:g}m by default"),
        (_LOCKOUT_PARAMETERS["lockout_counter_reset"], f" {lockout.counter_reset / 60:g}m by default"),
        (_RETRY_PARAMETERS["num_retries"], f" {RETRIES_DEFAULT} by default"),
    ]
    assert not [phrase for parameter, phrase in phrases if phrase not in parameter.description]
