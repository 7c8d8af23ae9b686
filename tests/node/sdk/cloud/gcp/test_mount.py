"""Root rotation of the mounts that call GCP, on request and on a schedule."""

import itertools
import json
from contextlib import suppress

import pytest
from support.fakes.gcp.iam import SigningKey
from support.fakes.gcp.mounts import KEY_ADMIN, run_due_work, running_gcp_node

from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable

pytestmark = pytest.mark.integration

CONFIG = "auth/gcp/config"


@pytest.fixture
def account(gcp):
    return gcp.iam.add_account("strongroom", KEY_ADMIN)


@pytest.fixture
async def node(gcp, account):
    async with running_gcp_node(gcp) as node:
        await node.request("update", "sys/auth/gcp", type="gcp")
        await node.request("update", CONFIG, credentials=gcp.iam.add_key(account).file)
        yield node


async def read_key_id(node):
    return (await node.request("read", CONFIG)).data["private_key_id"]


async def test_the_old_key_is_deleted_ten_minutes_after_the_new_key_is_in_use(node, gcp, account):
    foreign, old = gcp.iam.add_key(account).id, await read_key_id(node)
    new = (await node.request("update", f"{CONFIG}/rotate-root")).data["private_key_id"]
    assert await read_key_id(node) == new
    await run_due_work(node, 540)
    assert set(account.keys) == {foreign, old, new}
    await run_due_work(node, 60)
    assert set(account.keys) == {foreign, new}


@pytest.mark.smoke
async def test_new_key_is_used_only_once_gcp_accepts_it(node, gcp, account):
    gcp.lag_seconds, gcp.throttle_every, old = 60, 3, await read_key_id(node)
    response = await node.request("update", f"{CONFIG}/rotate-root")
    assert "does not accept the new key yet" in response.warnings[0]
    assert await read_key_id(node) == old
    await run_due_work(node, 900)
    assert list(account.keys) == [await read_key_id(node)] == [response.data["private_key_id"]]


async def test_mount_still_works_after_a_rotation_is_interrupted_at_any_call(node, gcp, account):
    calls = ["login", "creation", "trial of the new key", "login with the new key", "deletion"]
    for call, is_after in itertools.product(calls, (False, True)):
        node.time += 3600  # the cached token expires
        old, times = await read_key_id(node), 1 if call == "creation" else 2  # the others are repeated once
        fault = gcp.inject(is_after=is_after, skip=calls.index(call), times=times)
        with suppress(SystemUnreachable):
            await node.request("update", f"{CONFIG}/rotate-root")
        await run_due_work(node, 780)
        assert fault.hits
        configured = await read_key_id(node)
        assert (configured == old) == (call in {"login", "creation"}), call
        lost_keys = account.keys.keys() - {configured}
        assert len(lost_keys) == (call == "creation" and is_after), "only a key without a response may remain"
        account.keys = {configured: account.keys[configured]}


async def test_pending_root_rotation_deletes_its_new_key_if_an_operator_configures_another_account(node, gcp, account):
    gcp.lag_seconds, old = 60, await read_key_id(node)
    await node.request("update", f"{CONFIG}/rotate-root")
    other_key = gcp.iam.add_key(gcp.iam.add_account("other"))
    await node.request("update", CONFIG, credentials=other_key.file)
    await run_due_work(node, 780)
    assert (list(account.keys), await read_key_id(node)) == ([old], other_key.id)


@pytest.mark.parametrize(("mount", "path"), [("sys/auth/other", "auth/other"), ("sys/mounts/other", "other")])
async def test_disabling_the_mount_immediately_deletes_the_key_that_rotate_root_replaced(
    node, gcp, account, mount, path
):
    foreign = await read_key_id(node)
    await node.request("update", mount, type="gcp")
    await node.request("update", f"{path}/config", credentials=gcp.iam.add_key(account).file)
    new = (await node.request("update", f"{path}/config/rotate-root")).data["private_key_id"]
    await node.request("delete", mount)
    assert set(account.keys) == {foreign, new}


async def test_key_is_rotated_periodically_until_automated_rotation_is_disabled(node, account):
    first = await read_key_id(node)
    await node.request("update", CONFIG, rotation_period="30m")
    await run_due_work(node, 1200)
    await node.request("update", CONFIG, iam_alias="unique_id")
    assert await read_key_id(node) == first
    await run_due_work(node, 600)
    second = await read_key_id(node)
    await node.request("update", CONFIG, disable_automated_rotation=True)
    await run_due_work(node, 3600)
    assert list(account.keys) == [await read_key_id(node)] == [second] != [first]


async def test_rotation_that_missed_its_window_is_postponed_to_the_next_window(node):
    first = await read_key_id(node)
    await node.request("update", CONFIG, rotation_schedule="0 0 * * *", rotation_window="1h")
    midnight = node.time - node.time % 86400 + 86400
    node.time = midnight + 3600
    await run_due_work(node, 60)
    assert await read_key_id(node) == first
    node.time = midnight + 86400
    await run_due_work(node, 60)
    assert await read_key_id(node) != first


@pytest.mark.guarantee(label="G55")
async def test_changing_a_custom_endpoint_requires_the_credentials_again(node, gcp, account):
    proxy, key = {"iam": f"{gcp.url}/proxy"}, gcp.iam.add_key(account).file
    with pytest.raises(BadRequest, match="provide credentials too"):
        await node.request("update", CONFIG, custom_endpoint=proxy)
    await node.request("update", CONFIG, custom_endpoint=proxy, credentials=key)
    await node.request("update", CONFIG, custom_endpoint=proxy, iam_alias="unique_id")
    with pytest.raises(BadRequest, match="provide credentials too"):
        await node.request("update", CONFIG, custom_endpoint={"crm": f"{gcp.url}/other"})
    with pytest.raises(BadRequest, match="node's own identity"):
        await node.request("update", CONFIG, credentials="")
    await node.request("update", CONFIG, custom_endpoint={"iam": ""}, credentials="")


@pytest.mark.parametrize("lag", [0, 60], ids=["switched", "pending"])
async def test_rotated_key_is_not_sent_to_an_endpoint_configured_with_other_credentials(node, gcp, account, lag):
    other = gcp.iam.add_account("other")
    key = SigningKey(material=1, account=other, id=await read_key_id(node) if lag else "another")
    gcp.lag_seconds = lag
    await node.request("update", f"{CONFIG}/rotate-root")
    gcp.inject("iam-vpc", status=403, times=1000)
    settings = {"custom_endpoint": {"iam": "https://iam-vpc.p.googleapis.com"}}
    await node.request("update", CONFIG, credentials=key.file, **settings)
    await run_due_work(node, 900)
    assert (await node.request("read", CONFIG)).data["client_email"] == other.email
    assert (gcp.find_requests("iam-vpc"), len(account.keys)) == ([], 1)


PLACEHOLDER = {"type": "service_account", "client_email": "a@b.test", "private_key_id": "1", "private_key": "later"}


@pytest.mark.parametrize("fields", [PLACEHOLDER, {"hello": "world"}])
@pytest.mark.parametrize(("table", "path"), [("auth", "auth/new/config"), ("mounts", "new/config")])
async def test_placeholder_credentials_are_stored_until_a_key_replaces_them(node, gcp, account, table, path, fields):
    await node.request("update", f"sys/{table}/new", type="gcp")
    for _ in range(2):
        assert (
            "calls to GCP will fail" in (await node.request("update", path, credentials=json.dumps(fields))).warnings[0]
        )
    assert await node.request("read", path)
    with pytest.raises((BadRequest, SystemRejected), match=r"placeholder|resource name must not be empty"):
        await node.request("update", f"{path}/rotate-root")
    assert not gcp.requests, "the node's own identity is no fallback"
    assert await node.request("update", path, credentials=gcp.iam.add_key(account).file) is None
    assert await node.request("update", f"{path}/rotate-root")


async def test_placeholder_credentials_do_not_replace_a_key(node):
    before = await read_key_id(node)
    with pytest.raises(BadRequest, match="the configured key was kept"):
        await node.request("update", CONFIG, credentials=json.dumps(PLACEHOLDER))
    assert await read_key_id(node) == before


@pytest.mark.parametrize("name", ["type", "token_uri", "universe_domain"])
async def test_placeholder_credentials_must_name_a_google_service_account(node, name):
    await node.request("update", CONFIG, credentials="")
    with pytest.raises(BadRequest, match=f"{name} must be"):
        await node.request("update", CONFIG, credentials=json.dumps(PLACEHOLDER | {name: "other"}))


async def test_key_file_syntax_error_reports_line_and_column_but_no_file_content(node):
    error = await node.expect_error("update", CONFIG, credentials='{\n  "private_key": "marked" // a comment\n}')
    assert error.messages == ("invalid credentials: the key file is not valid JSON at line 2, column 27",)


async def test_rotation_policy_is_ignored_with_a_warning(node):
    assert "rotation_policy" in (await node.request("update", CONFIG, rotation_policy="a")).warnings[0]
    assert (await node.request("read", CONFIG)).data["rotation_policy"] == ""
