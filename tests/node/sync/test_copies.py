"""Remote names, values and allowed addresses."""

import asyncio
import json
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.errors import BadRequest, SystemRejected
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sync import network
from strongroom_node.sync.copies import KEYS_MAX, normalize_name, plan_remote_secrets
from strongroom_node.sync.destination_types import DESTINATION_TYPES
from strongroom_node.sync.records import Association, Destination

VALID_NAMES = {"aws-sm": r"[A-Za-z0-9/_+=.@-]+", "azure-kv": r"[a-z0-9-]+", "gcp-sm": r"[A-Za-z0-9_-]+"}


def plan(body, template="{{ .SecretKey }}", granularity="secret-key"):
    association = Association(
        accessor="kv_1", path="a/b", mount_path="x/kv/", template=template, granularity=granularity
    )
    copies = plan_remote_secrets(Destination(type="aws-sm", name="main"), association, Namespace("Id1", "n/m/"), body)
    return {name: copy.value for name, copy in copies.items()}


@given(st.sampled_from(sorted(VALID_NAMES)), st.text(min_size=1, max_size=127))
def test_name_normalization_yields_a_valid_name_and_is_idempotent(kind, text):
    name = normalize_name(DESTINATION_TYPES[kind], text)
    assert re.fullmatch(VALID_NAMES[kind], name)
    assert normalize_name(DESTINATION_TYPES[kind], name) == name


@given(st.dictionaries(st.from_regex(r"[a-z]{1,8}", fullmatch=True), st.text(min_size=1), max_size=5))
def test_strings_are_synced_without_json_quoting(values):
    assert plan(json.dumps(values).encode()) == values


def test_non_string_values_are_synced_as_their_original_json():
    assert plan(b'{"n":1.10,"big":123456789012345678901,"x":null}') == {
        "n": "1.10",
        "big": "123456789012345678901",
        "x": "null",
    }


def test_white_space_between_json_tokens_is_not_synced():
    assert plan(b'{\n "a": [1, 2.50],\n "b": "x y"\n}', "app", "secret-path") == {"app": '{"a":[1,2.50],"b":"x y"}'}


def test_name_template_supports_the_fields_of_vault():
    fields = "DestinationType DestinationName NamespacePath NamespaceBaseName NamespaceID MountPath MountBaseName"
    template = "+".join(f"{{{{ .{name} }}}}" for name in f"{fields} MountAccessor SecretPath SecretBaseName".split())
    assert plan(b"{}", template, "secret-path") == {"aws-sm+main+n/m+m+Id1+x/kv+kv+kv_1+a/b+b": "{}"}


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"a b": "1", "a:b": "2"}, "would both be synced"),
        ({"a": ""}, "is empty"),
        ({"": "1"}, "has 0 characters"),
        ({f"k{number}": "1" for number in range(KEYS_MAX + 1)}, "at most 200 keys"),
    ],
)
def test_secret_that_the_destination_cannot_store_is_rejected_with_the_cause(values, message):
    with pytest.raises(BadRequest, match=message):
        plan(json.dumps(values).encode())


@pytest.mark.parametrize(
    ("settings", "is_allowed"),
    [
        ({}, False),
        ({"allowed_ipv4_addresses": ["10.1.0.0/24"]}, False),
        ({"allowed_ipv4_addresses": ["10.0.100.1/24"]}, True),
        ({"disable_strict_networking": True}, True),
    ],
)
async def test_private_endpoint_is_rejected_unless_its_address_is_allowed(monkeypatch, settings, is_allowed):
    async def resolve(*_, **__):
        return [(0, 0, 0, "", ("10.0.100.7", 443))]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", resolve)
    monkeypatch.setattr(network, "getproxies_environment", dict)
    check = network.require_allowed_address("https://shop.vault.azure.net", settings)
    if is_allowed:
        assert await check is None
    else:
        with pytest.raises(SystemRejected, match="allowed_ipv4_addresses"):
            await check
