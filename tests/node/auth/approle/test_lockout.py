"""A host that fails to log in locks out only itself, and guesses from many addresses stay limited."""

import pytest
from structlog.testing import capture_logs
from support.harness.node import running_node

from strongroom_node.auth.approle import login, secret_id_store
from strongroom_node.identity import lockout
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied

ROLE_ID = "shared-role-id"
GUESSABLE_UUID = "00000000-0000-4000-8000-000000000001"


@pytest.fixture
async def node():
    async with running_node() as node:
        await node.request("update", "sys/auth/approle", type="approle")
        await node.request("update", "auth/approle/role/web", role_id=ROLE_ID)
        await node.request("update", "auth/approle/role/web/custom-secret-id", secret_id="valid-secret-id")
        yield node


async def log_in(node, host, secret_id="valid-secret-id"):
    fields = {"role_id": ROLE_ID, "secret_id": secret_id}
    await node.request("update", "auth/approle/login", "", fields, address=f"192.0.2.{host}")


async def fail_logins(node, hosts, error_type=CredentialsInvalid):
    for host in hosts:
        with pytest.raises(error_type):
            await log_in(node, host, "expired")


async def unlock_listed_role(node):
    (mount,) = (await node.request("read", "sys/locked-users")).data["by_namespace"][0]["mount_accessors"]
    assert mount["alias_identifiers"] == [ROLE_ID]
    await node.request("update", f"sys/locked-users/{mount['mount_accessor']}/unlock/{ROLE_ID}")


async def test_failing_hosts_lock_out_only_themselves_until_the_role_is_unlocked(node):
    await fail_logins(node, [1, 2] * 5)
    await fail_logins(node, [1] * 50, PermissionDenied)
    await log_in(node, 3)
    with pytest.raises(PermissionDenied):
        await log_in(node, 1)
    await unlock_listed_role(node)
    await log_in(node, 1)
    await log_in(node, 2)


async def test_50_consecutive_failures_from_any_addresses_lock_out_the_role(node):
    await fail_logins(node, range(49))
    await log_in(node, 99)
    await fail_logins(node, range(50))
    with pytest.raises(PermissionDenied):
        await log_in(node, 99)
    await unlock_listed_role(node)
    await log_in(node, 99)


async def test_two_hosts_that_retry_for_hours_never_lock_out_the_role(node):
    for host in [1, 2] * 8:
        await fail_logins(node, [host] * 5)
        node.time += 450
    await log_in(node, 3)


async def test_lockouts_are_logged_without_the_role_id_up_to_a_limit(node, monkeypatch):
    monkeypatch.setattr(lockout, "LOG_LINES_PER_MINUTE_MAX", 1)
    with capture_logs() as logs:
        await fail_logins(node, [1, 2] * 5)
        node.time += 60
        await fail_logins(node, [3] * 5)
    lines = [(line["remote_address"], line["all_addresses"]) for line in logs if "locked out" in line["event"]]
    assert lines == [("192.0.2.1", False), ("192.0.2.3", False)]
    assert ROLE_ID not in str(logs)


async def generate_secret_id(node, role="web", **fields):
    return (await node.request("update", f"auth/approle/role/{role}/secret-id", **fields)).data["secret_id"]


@pytest.mark.parametrize("hosts", [[1] * 5, range(50)], ids=["one address", "all addresses"])
@pytest.mark.parametrize("suffix", ["", "\n"])
async def test_generated_secret_id_passes_a_lockout_and_does_not_end_it(node, hosts, suffix):
    await fail_logins(node, hosts)
    secret_id = await generate_secret_id(node, num_uses=2)
    for _ in range(2):
        await log_in(node, 1, secret_id + suffix)
    for rejected in (secret_id, "valid-secret-id"):
        with pytest.raises(PermissionDenied):
            await log_in(node, 1, rejected)


@pytest.mark.parametrize("secret_id", ["guessable", GUESSABLE_UUID])
async def test_lockout_hides_whether_a_custom_secret_id_is_valid_and_consumes_no_use(node, secret_id):
    await node.request("update", "auth/approle/role/web/custom-secret-id", secret_id=secret_id, num_uses=1)
    await fail_logins(node, [1] * 5)
    messages = set()
    for guess in (secret_id, secret_id[:-1] + "f", ""):
        with pytest.raises(PermissionDenied) as raised:
            await log_in(node, 1, guess)
        messages.add(str(raised.value))
    assert len(messages) == 1
    await log_in(node, 2, secret_id)


async def test_locked_out_guess_is_not_looked_up_unless_it_has_the_generated_form(node, monkeypatch):
    await fail_logins(node, [1] * 5)
    keys = []
    monkeypatch.setattr(login, "find_secret_id", lambda _engine, key: keys.append(key))
    for guess, lookup_count in (("valid-secret-id", 0), (GUESSABLE_UUID, 1)):
        with pytest.raises(PermissionDenied):
            await log_in(node, 1, guess)
        assert len(keys) == lookup_count


async def test_lockout_rejects_a_generated_secret_id_that_is_expired_or_of_another_role(node):
    await node.request("update", "auth/approle/role/other")
    secret_ids = [await generate_secret_id(node, ttl=60), await generate_secret_id(node, "other")]
    await fail_logins(node, [1] * 5)
    node.time += 61
    for secret_id in secret_ids:
        with pytest.raises(PermissionDenied):
            await log_in(node, 1, secret_id)


async def test_generated_secret_id_keeps_its_cidr_restriction_during_a_lockout(node):
    secret_id = await generate_secret_id(node, cidr_list="192.0.2.2/32")
    await fail_logins(node, [1] * 5)
    with pytest.raises(BadRequest, match="CIDR restrictions"):
        await log_in(node, 1, secret_id)


def test_secret_id_of_an_earlier_release_or_a_takeover_counts_as_custom():
    assert not secret_id_store.decode(
        secret_id_store.encode({"accessor": "a", "created": 1, "updated": 1})
    ).is_generated


async def test_lockout_that_starts_while_a_use_is_committed_does_not_reject_the_login(node, monkeypatch):
    async def lock_out_and_consume_use(engine, key):
        await fail_logins(node, [1] * 5)
        return await secret_id_store.consume_use(engine, key)

    monkeypatch.setattr(login, "consume_use", lock_out_and_consume_use)
    await log_in(node, 1, await generate_secret_id(node, num_uses=1))
    await fail_logins(node, [1], PermissionDenied)


async def test_role_without_secret_ids_passes_a_lockout_and_keeps_its_cidr_restriction(node):
    await fail_logins(node, range(50))
    await node.request("update", "auth/approle/role/web", bind_secret_id=False, token_bound_cidrs="192.0.2.1")
    await log_in(node, 1, "")
    with pytest.raises(PermissionDenied):
        await log_in(node, 2, "")
