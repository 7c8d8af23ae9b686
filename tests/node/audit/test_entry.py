"""The content of audit entries, and the secrets that they must not contain."""

import hmac
import json

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.takeover.tokens import sign_token

from strongroom_node.audit import entry
from strongroom_node.audit.entry import EntryBuilder, EntryFormat
from strongroom_node.audit.hashing import Hasher
from strongroom_node.sdk.mount import Mount, MountConfig
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Auth, EncodedResponse, Response, Secret, WrapInfo
from strongroom_node.sdk.token import TokenEntry

TOKEN, ACCESSOR, TIME = "hvs.CAESIsecret", "acc8aSecret", "2026-01-02T03:04:05.25Z"
CONFIG = MountConfig(audit_non_hmac_request_keys=("open",), audit_non_hmac_response_keys=("public",))
MOUNT_PLAIN = Mount(uuid="u", path="secret/", type="kv", accessor="kv_1")
MOUNT = Mount(uuid="u", path="secret/", type="kv", accessor="kv_1", config=CONFIG)
ANN = TokenEntry(key="k", accessor=ACCESSOR, policies=("team",), display_name="ann", entity_id="e", creation_ttl=60.0)


def build_request(operation=Operation.READ, data=None, **overrides):
    request = Request(
        operation, "secret/x", data or {}, id="r", token=TOKEN, remote_address="10.0.0.1", remote_port=9, **overrides
    )
    request.mount, request.auth, request.is_allowed, request.granting_policies = MOUNT, ANN, True, ("team",)
    return request


def build_entries(request, response=None, error="", headers=None, **style):
    """Return the decoded request and response entries."""
    builder = EntryBuilder(Hasher(b"salt"), EntryFormat(**style))
    shared = builder.build_shared_part(request, headers or {})
    encoded = (
        builder.build_request_entry(shared, TIME, error),
        builder.build_response_entry(shared, request, response, TIME, error),
    )
    return [json.loads(entry) for entry in encoded]


def test_ec2_nonce_in_metadata_is_hashed():
    """A reader of the log could log in with the nonce and the identity document, which any process on the instance can
    read.
    """
    request = build_request()
    request.auth = msgspec.structs.replace(ANN, meta={"nonce": "n0nce", "role": "web"})
    for decoded in build_entries(request, Response(auth=Auth(metadata={"nonce": "n0nce"}))):
        assert "n0nce" not in str(decoded)
        assert decoded["auth"]["metadata"] == {"nonce": Hasher(b"salt").hash_text("n0nce"), "role": "web"}


@pytest.mark.parametrize("body", [b"", "pem \xe9".encode(), b"0\x82\xff", b"0\x82\xfe"])
def test_raw_body_is_recorded_as_the_hmac_of_its_bytes(body):
    response = Response(raw=EncodedResponse(200, body))
    hashed = build_entries(build_request(), response)[1]["response"]["data"]["http_raw_body"]
    assert hashed == "hmac-sha256:" + hmac.new(b"salt", body, "sha256").hexdigest()
    plain = build_entries(build_request(), response, log_raw=True)[1]["response"]["data"]["http_raw_body"]
    assert plain == body.decode(errors="replace")


def test_entry_format_matches_vault():
    hashed = Hasher(b"salt").hash_text
    request, response = build_entries(build_request(), Response(data={"a": "b", "n": 1, "at": TIME, "none": None}))
    assert request == {
        "time": TIME,
        "type": "request",
        "auth": {
            "accessor": hashed(ACCESSOR),
            "client_token": hashed(TOKEN),
            "display_name": "ann",
            "entity_id": "e",
            "policies": ["team"],
            "policy_results": {
                "allowed": True,
                "granting_policies": [{"name": "team", "namespace_id": "root", "type": "acl"}],
            },
            "token_issue_time": "1970-01-01T00:00:00Z",
            "token_policies": ["team"],
            "token_ttl": 60,
            "token_type": "service",
        },
        "request": {
            "client_id": "e",
            "client_token": hashed(TOKEN),
            "client_token_accessor": hashed(ACCESSOR),
            "id": "r",
            "mount_accessor": "kv_1",
            "mount_class": "secret",
            "mount_point": "secret/",
            "mount_running_version": "v1.15.2+builtin.vault",
            "mount_type": "kv",
            "namespace": {"id": "root"},
            "operation": "read",
            "path": "secret/x",
            "remote_address": "10.0.0.1",
            "remote_port": 9,
        },
    }
    assert response["request"] == request["request"]
    assert response["response"]["data"] == {"a": hashed("b"), "n": 1, "at": TIME, "none": None}


def test_non_hmac_keys_of_a_mount_are_logged_in_plaintext():
    data = {"open": "1", "public": "2", "inner": {"open": ["3", "4"]}}
    request, response = build_entries(build_request(Operation.UPDATE, data), Response(data=data))
    assert request["request"]["data"]["open"] == "1"
    assert request["request"]["data"]["inner"]["open"] == ["3", "4"]
    assert request["request"]["data"]["public"].startswith("hmac-sha256:")
    assert response["response"]["data"]["public"] == "2"
    assert response["response"]["data"]["open"].startswith("hmac-sha256:")


def test_device_options_elide_lists_and_disable_hashing():
    listing = Response(data={"keys": ["a", "b"], "key_info": {"a": {}, "b": {}}})
    elided = build_entries(build_request(Operation.LIST), listing, elide_list_responses=True)[1]
    assert elided["response"]["data"] == {"keys": 2, "key_info": 2}
    assert build_entries(build_request(), hmac_accessor=False)[0]["auth"]["accessor"] == ACCESSOR
    raw = build_entries(
        build_request(Operation.UPDATE, {"a": "b"}), Response(data={"c": msgspec.Raw(b'{"d":"e"}')}), log_raw=True
    )
    assert raw[0]["request"] == raw[1]["request"]
    assert (raw[0]["request"]["client_token"], raw[0]["request"]["data"]) == (TOKEN, {"a": "b"})
    assert raw[1]["response"]["data"] == {"c": {"d": "e"}}


def test_login_response_entry_identifies_the_user():
    request = build_request(Operation.UPDATE, {"password": "pw"})
    request.auth, request.token, request.granting_policies = None, "", ()
    auth = Auth(client_token=TOKEN, accessor=ACCESSOR, display_name="ann", token_policies=["team"], entity_id="e")
    first, second = build_entries(request, Response(auth=auth))
    assert first["auth"] == {"token_type": "default", "policy_results": {"allowed": True}}
    assert second["auth"]["display_name"] == "ann"
    assert second["response"]["auth"] == second["auth"]


def test_audit_entry_has_no_stale_auth_data_after_the_token_changes():
    builder = EntryBuilder(Hasher(b"salt"), EntryFormat())
    request = build_request()
    assert (
        json.loads(builder.build_request_entry(builder.build_shared_part(request, {}), TIME, ""))["auth"][
            "display_name"
        ]
        == "ann"
    )
    request.auth = msgspec.structs.replace(ANN, display_name="bob")
    assert (
        json.loads(builder.build_request_entry(builder.build_shared_part(request, {}), TIME, ""))["auth"][
            "display_name"
        ]
        == "bob"
    )
    request.identity_policies = ("more",)
    assert json.loads(builder.build_request_entry(builder.build_shared_part(request, {}), TIME, ""))["auth"][
        "policies"
    ] == ["more", "team"]


def test_cached_response_data_is_rehashed_for_another_record_or_mount():
    builder = EntryBuilder(Hasher(b"salt"), EntryFormat())
    request, record, hashed = build_request(), object(), builder.hasher.hash_text

    def build_response(value, source):
        response = Response(data={"public": value}, source=source)
        return json.loads(
            builder.build_response_entry(builder.build_shared_part(request, {}), request, response, TIME, "")
        )["response"]

    request.mount = MOUNT_PLAIN
    assert build_response("a", record)["data"] == {"public": hashed("a")}
    assert build_response("not looked at", record)["data"] == {"public": hashed("a")}
    assert build_response("b", None)["data"] == {"public": hashed("b")}
    assert build_response("c", object())["data"] == {"public": hashed("c")}
    request.mount = MOUNT
    assert build_response("d", record)["data"] == {"public": "d"}


def test_log_raw_and_oversized_response_data_are_not_cached():
    builder, hashing = (
        EntryBuilder(Hasher(b"salt"), EntryFormat(log_raw=True)),
        EntryBuilder(Hasher(b"salt"), EntryFormat()),
    )
    for entry_builder, data in (
        (builder, {"a": "b"}),
        (hashing, {str(number): "b" for number in range(entry.CACHED_DATA_BYTES_MAX)}),
    ):
        entry_builder.build_response_entry(
            entry_builder.build_shared_part(build_request(), {}),
            build_request(),
            Response(data=data, source=data),
            TIME,
            "",
        )
        assert not entry_builder._cached_data
    for number in range(entry.DATA_CACHE_SIZE + 5):
        request = build_request()
        request.path = f"secret/{number}"
        hashing.build_response_entry(
            hashing.build_shared_part(request, {}), request, Response(data={}, source=number), TIME, ""
        )
    assert len(hashing._cached_data) == entry.DATA_CACHE_SIZE


SECRETS = st.text("sS3", min_size=12, max_size=12).map(lambda text: f"hide-{text}")
TREES = st.recursive(
    SECRETS | st.none() | st.booleans() | st.integers(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("abc"), inner, max_size=3),
    max_leaves=12,
)


@pytest.mark.guarantee(label="G58")
@pytest.mark.integration
@given(TREES, TREES)
def test_no_secret_is_in_any_entry(sent, returned):
    response = Response(
        data={"x": returned, "raw": msgspec.Raw(msgspec.json.encode(returned)), "pair": (returned, "hide-it")},
        auth=Auth(client_token="hide-token", accessor="hide-accessor"),
        secret=Secret("kind", lease_id="secret/x/1", internal={"a": "hide-internal"}),
        wrap_info=WrapInfo("hide-wrap", "hide-wrapped", 60, TIME, "secret/x", "hide-inner"),
    )
    headers = {"x-who": {"hmac": True}}
    request = build_request(Operation.UPDATE, {"x": sent}, headers={"X-Who": "hide-header", "Other": "hide-other"})
    text = json.dumps(
        build_entries(request, response, headers=headers)
        + build_entries(build_request(), Response(raw=EncodedResponse(200, b"hide-body")))
    )
    assert "hide-" not in text
    assert TOKEN not in text
    assert ACCESSOR not in text


@pytest.mark.parametrize("path", ['a"b', "a\\b", "ü/\u2028", '","type":"response"'])
def test_request_path_cannot_inject_entry_fields(path):
    request = build_request()
    request.path = request.id = request.remote_address = path
    decoded = build_entries(request, error=path)
    assert [entry["type"] for entry in decoded] == ["request", "response"]
    assert decoded[0]["request"]["path"] == decoded[0]["error"] == path


def test_data_with_very_many_strings_is_hashed_as_one_value():
    """A request can hold 250,000 strings, and hashing each would block the node for half a second."""
    hasher = Hasher(b"s" * 32)
    small, large = {"a": ["x"] * 9_000}, {"a": ["x"] * 20_000}
    assert hasher.hash_data(small, frozenset()) == {"a": [hasher.hash_text("x")] * 9_000}
    for value in (large, {"a": {"b": msgspec.Raw(msgspec.json.encode(large))}}):
        assert hasher.hash_data(value, frozenset({"a"})) == {
            "hmac_of_all": hasher.hash_text(msgspec.json.encode(value).decode())
        }


def test_object_is_hashed_as_a_whole_if_it_has_too_many_values_but_not_if_one_value_is_long():
    hasher = Hasher(b"s" * 32)
    long = {"a": msgspec.Raw(b'"%b"' % (b"x" * 20_000)), "b": 1}
    assert hasher.hash_data(long, frozenset()) == {"a": hasher.hash_text("x" * 20_000), "b": 1}
    inside = {"a": msgspec.Raw(msgspec.json.encode([1] * 6_000)), "b": [1] * 6_000}
    assert set(hasher.hash_data(inside, frozenset())) == {"hmac_of_all"}


def test_each_server_side_consistent_token_is_logged_as_sent_and_with_the_hash_of_its_stored_token():
    hashed = Hasher(b"salt").hash_text
    builder = EntryBuilder(Hasher(b"salt"), EntryFormat())
    request = build_request()
    request.auth = msgspec.structs.replace(ANN, has_signed_form=True)
    for form in (sign_token(TOKEN), sign_token(TOKEN), TOKEN):
        request.token = form
        decoded = json.loads(builder.build_request_entry(builder.build_shared_part(request, {}), TIME, ""))
        assert (decoded["auth"]["client_token"], decoded["request"]["client_token"]) == (hashed(form), hashed(TOKEN))
