"""Reading, writing and patching versions."""

import asyncio

import msgspec
import pytest

from strongroom_node.engines.kv import body as body_module
from strongroom_node.sdk.errors import BadRequest, NotFound


async def put(v2, path, data, **options):
    response = await v2.request("update", f"data/{path}", {"data": data, "options": options})
    return response.data["version"]


async def test_write_returns_the_version_metadata(v2):
    metadata = await v2.body("update", "data/app", {"data": {"user": "u"}})
    assert metadata == {
        "created_time": "2023-11-14T22:13:20Z",
        "custom_metadata": None,
        "deletion_time": "",
        "destroyed": False,
        "version": 1,
    }
    assert await v2.body("read", "data/app") == {"data": {"user": "u"}, "metadata": metadata}


async def test_versions_are_read_by_number(v2):
    for number in (1, 2):
        await put(v2, "a", {"v": number})
    assert (await v2.body("read", "data/a", {"version": "1"}))["data"] == {"v": 1}
    for latest in ("0", "-1", 2):
        assert (await v2.body("read", "data/a", {"version": latest}))["data"] == {"v": 2}
    for path, version in (("a", 3), ("a", 1 << 62), ("nothing", 0)):
        with pytest.raises(NotFound):
            await v2.request("read", f"data/{path}", {"version": version})


async def test_json_numbers_are_stored_without_loss_of_precision(v2):
    secret = '{"int":123456789012345678901234567890,"f":1.50,"e":1E5,"ü":"ß🔐","a":[1,{"k":null}],"b":0.10000000000000000001}'
    await v2.request("update", "data/n", body=b' { "data": %s , "options":{}}' % secret.encode())
    response = await v2.request("read", "data/n")
    assert msgspec.json.encode(response.data["data"]).decode() == secret


async def test_last_duplicate_json_member_is_stored(v2):
    """A decoder that used the first member would store a value that the policy check never saw."""
    await v2.request("update", "data/n", body=b'{"data":{"v":1},"d\\u0061ta":{"v":2}}')
    assert (await v2.body("read", "data/n"))["data"] == {"v": 2}


@pytest.mark.parametrize("data", [{"user": "u"}, {}])
async def test_write_without_data_is_rejected(v2, data):
    with pytest.raises(BadRequest, match="no data provided"):
        await v2.request("update", "data/a", data)


@pytest.mark.parametrize("data", ["text", [1], 5, True])
async def test_data_must_be_a_map(v2, data):
    with pytest.raises(BadRequest, match="data"):
        await v2.request("update", "data/a", {"data": data})


@pytest.mark.parametrize("data", [{}, None])
async def test_empty_data_creates_a_version(v2, data):
    body = msgspec.json.encode({"data": data})
    await v2.request("update", "data/e", body=body)
    assert (await v2.body("read", "data/e"))["data"] == {}


async def test_cas_must_match_the_current_version(v2):
    assert await put(v2, "a", {"v": 1}, cas=0) == 1
    for cas in (0, 2, -1, "7"):
        with pytest.raises(BadRequest, match="did not match the current version"):
            await put(v2, "a", {"v": 2}, cas=cas)
    for cas in ("x", None, 1.5, [1], {}):
        with pytest.raises(BadRequest, match="error parsing check-and-set parameter"):
            await put(v2, "a", {"v": 2}, cas=cas)
    assert await put(v2, "a", {"v": 2}, cas=1) == 2
    assert await put(v2, "a", {"v": 3}) == 3
    with pytest.raises(BadRequest, match="did not match"):
        await put(v2, "b", {"v": 1}, cas=1)


async def test_exactly_one_concurrent_write_with_the_same_cas_succeeds(v2):
    await put(v2, "a", {"v": 0})
    responses = await asyncio.gather(*(put(v2, "a", {"v": n}, cas=1) for n in range(20)), return_exceptions=True)
    assert sum(response == 2 for response in responses) == 1
    assert sum(isinstance(response, BadRequest) for response in responses) == 19
    assert (await v2.body("read", "metadata/a"))["current_version"] == 2


async def test_cas_check_sees_a_concurrent_write_that_is_not_applied_yet(v2):
    """The second write is evaluated while the first waits for its log entry."""
    first = asyncio.ensure_future(put(v2, "a", {"v": 1}, cas=0))
    await asyncio.sleep(0)
    assert v2.view.get("metadata/a") is None or first.done()
    with pytest.raises(BadRequest, match="did not match"):
        await put(v2, "a", {"v": 2}, cas=0)
    assert await first == 1


async def test_concurrent_writes_without_cas_get_distinct_versions(v2):
    versions = await asyncio.gather(*(put(v2, "a", {"v": n}) for n in range(8)))
    assert sorted(versions) == list(range(1, 9))


async def test_mount_cas_required_rejects_writes_without_cas(v2):
    await v2.request("update", "config", {"cas_required": True})
    with pytest.raises(BadRequest, match="check-and-set parameter required"):
        await put(v2, "a", {"v": 1})
    await put(v2, "a", {"v": 1}, cas=0)
    with pytest.raises(BadRequest, match="check-and-set parameter required"):
        await v2.request("patch", "data/a", {"data": {"w": 1}})
    response = await v2.request("update", "metadata/a", {"cas_required": False})
    assert "mandated by backend config" in response.warnings[0]
    with pytest.raises(BadRequest, match="check-and-set parameter required"):
        await put(v2, "a", {"v": 1})


async def test_patch_merges_into_the_latest_version(v2):
    await put(v2, "a", {"keep": 1, "drop": 2, "map": {"x": 1, "y": 2}})
    data = await v2.body("patch", "data/a", {"data": {"drop": None, "add": "n", "map": {"y": None, "z": 3}}})
    assert data["version"] == 2
    assert (await v2.body("read", "data/a"))["data"] == {"keep": 1, "map": {"x": 1, "z": 3}, "add": "n"}


async def test_patch_preserves_the_precision_of_untouched_numbers(v2):
    await v2.request("update", "data/a", body=b'{"data":{"pi":3.140000000000000000001,"v":1}}')
    await v2.request("patch", "data/a", body=b'{"data":{"v":2}}')
    response = await v2.request("read", "data/a")
    assert msgspec.json.encode(response.data["data"]) == b'{"pi":3.140000000000000000001,"v":2}'


async def test_patch_requires_a_readable_current_version(v2):
    with pytest.raises(NotFound):
        await v2.request("patch", "data/never", {"data": {"v": 1}})
    await put(v2, "a", {"v": 1})
    await v2.request("delete", "data/a")
    response = await v2.request("patch", "data/a", {"data": {"v": 3}})
    assert response.missing
    assert response.data["version"] == 1
    assert response.data["deletion_time"]
    assert (await v2.body("read", "metadata/a"))["current_version"] == 1


@pytest.mark.parametrize(
    "secret",
    [
        {"v": "x" * (1 << 20)},
        {"v": [0] * 10_001},
        {str(n): n for n in range(10_001)},
        {"v": [[]] * 6000 + [{}] * 6000},
    ],
)
async def test_oversized_secret_is_rejected(v2, secret):
    for options in ({}, {"body": msgspec.json.encode({"data": secret})}):
        with pytest.raises(BadRequest, match=r'the secret|"data": value exceeds the limit of 10000 items'):
            await v2.request("update", "data/a", {"data": secret}, **options)


@pytest.mark.parametrize("opening", ["[", '{"a":'])
async def test_secret_is_rejected_only_beyond_the_nesting_limit(v2, opening):
    closing = "]" if opening == "[" else "}"

    def build_body(depth):
        return '{"data":{"d":' + opening * depth + "1" + closing * depth + "}}"

    with pytest.raises(BadRequest, match="nested"):
        await v2.request("update", "data/a", body=build_body(body_module.DEPTH_MAX + 1).encode())
    await v2.request("update", "data/a", body=build_body(body_module.DEPTH_MAX - 2).encode())
    await v2.request("patch", "data/a", body=build_body(body_module.DEPTH_MAX - 2).encode())
    assert await v2.request("read", "subkeys/a")


async def test_patch_cannot_grow_a_secret_beyond_the_size_limit(v2):
    await put(v2, "a", {"v": "x" * 600_000})
    with pytest.raises(BadRequest, match="larger than"):
        await v2.request("patch", "data/a", {"data": {"w": "x" * 600_000}})
    assert (await v2.body("read", "metadata/a"))["current_version"] == 1


async def test_brackets_in_strings_do_not_count_as_nesting(v2):
    secret = {"v": "[{" * 50_000, "w": "," * 50_000}
    await put(v2, "a", secret)
    assert (await v2.body("read", "data/a"))["data"] == secret


async def test_paths_that_resemble_version_keys_do_not_collide(v2):
    await put(v2, "a", {"is": "a"})
    await put(v2, "a/1", {"is": "a/1"})
    await put(v2, "a/1/1", {"is": "a/1/1"})
    await v2.request("delete", "metadata/a")
    assert (await v2.body("read", "data/a/1"))["data"] == {"is": "a/1"}
    assert (await v2.body("read", "data/a/1/1"))["data"] == {"is": "a/1/1"}
    assert await v2.body("list", "metadata/") == {"keys": ["a/"]}


async def test_recreated_secret_does_not_expose_earlier_versions(v2):
    for number in (1, 2, 3):
        await put(v2, "a", {"v": number})
    await v2.request("delete", "metadata/a")
    await put(v2, "a", {"v": "new"})
    with pytest.raises(NotFound):
        await v2.request("read", "data/a", {"version": 2})
    await v2.request("update", "undelete/a", {"versions": [2, 3]})
    with pytest.raises(NotFound):
        await v2.request("read", "data/a", {"version": 2})


async def test_data_prefix_without_a_path_is_not_found(v2):
    for operation in ("read", "update", "delete"):
        response = await v2.request(operation, "data", {})
        assert response.missing
        assert response.warnings


async def test_v1_style_path_gets_a_warning_with_the_kv_command(v2):
    for operation, command in (("read", "get"), ("update", "put"), ("list", "list"), ("patch", "patch")):
        response = await v2.request(operation, "app", {"v": "1"})
        assert response.missing
        assert response.data is None
        assert response.warnings[0].endswith(f"use 'vault kv {command}' for this operation.")


async def test_error_does_not_contain_the_secret(v2):
    with pytest.raises(BadRequest) as caught:
        await v2.request("update", "data/a", {"data": {"v": "hunter2" * 200_000}})
    assert "hunter2" not in repr(caught.value)


async def test_cas_required_of_a_secret_rejects_writes_without_cas_to_that_secret_only(v2):
    await put(v2, "a", {"v": 1})
    await v2.request("update", "metadata/a", {"cas_required": True})
    for operation in ("update", "patch"):
        with pytest.raises(BadRequest, match="check-and-set parameter required"):
            await v2.request(operation, "data/a", {"data": {"v": 2}})
    assert await put(v2, "a", {"v": 2}, cas=1) == 2
    assert await put(v2, "b", {"v": 1}) == 1


@pytest.mark.parametrize("operation", ["update", "patch"])
async def test_cas_of_an_earlier_version_or_of_zero_is_rejected(v2, operation):
    for number in range(2):
        await put(v2, "a", {"v": number})
    for cas in (0, 1, 3):
        with pytest.raises(BadRequest, match="did not match"):
            await v2.request(operation, "data/a", {"data": {"v": 9}, "options": {"cas": cas}})


@pytest.mark.parametrize("removal", ["delete", "destroy"])
async def test_deleted_or_destroyed_version_is_not_exposed_by_subkeys_and_still_counts_for_cas(v2, removal):
    await put(v2, "a", {"v": 1})
    await v2.request("update", f"{removal}/a", {"versions": [1]})
    response = await v2.request("read", "subkeys/a")
    assert (response.missing, response.data["subkeys"]) == (True, None)
    with pytest.raises(BadRequest, match="did not match"):
        await put(v2, "a", {"v": 2}, cas=0)


async def test_patch_does_not_copy_a_version_past_its_deletion_time(v2, clock):
    await v2.request("update", "config", {"delete_version_after": "10s"})
    await put(v2, "a", {"v": 1})
    clock.advance(10)
    assert (await v2.request("patch", "data/a", {"data": {"w": 2}})).missing


@pytest.mark.parametrize("operation", ["update", "patch"])
@pytest.mark.parametrize(
    "fields",
    [{"cas": 1}, {"cas": "1", "options": None}, {"options": {"CAS": 0}}, {"option": {"cas": 1}}],
    ids=["beside-data", "null-options", "misspelled-cas", "misspelled-options"],
)
async def test_cas_outside_its_place_is_rejected(v2, operation, fields):
    await put(v2, "app", {"a": "1"})
    with pytest.raises(BadRequest, match="for check-and-set, send"):
        await v2.request(operation, "data/app", {"data": {"a": "2"}, **fields})
    assert (await v2.body("read", "data/app"))["data"] == {"a": "1"}


@pytest.mark.parametrize(
    "fields", [{"cas": 0}, {"cas": "0"}, {"cas": 7, "options": {}}, {"options": {"max_versions": 1, "Cas": None}}]
)
async def test_cas_placeholder_of_a_client_is_accepted(v2, fields):
    await put(v2, "app", {"a": "1"})
    assert (await v2.body("update", "data/app", {"data": {"a": "2"}, **fields}))["version"] == 2
