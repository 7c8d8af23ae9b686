"""Secrets reach each cloud, follow their changes, survive its faults, and never replace another owner's secret."""

import pytest
from support.harness.problems import read_summaries

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.system.sync.delivery import RESEND_DELAY_SECONDS, Delivery

pytestmark = pytest.mark.integration
only = lambda *kinds: pytest.mark.parametrize("kind", kinds)  # noqa: E731


async def test_remote_secret_is_updated_on_write_delete_and_removal_of_the_association(synced, node, store):
    assert store.read_values() == {"app": '{"n":1}'}
    await synced.write("app", n=2, text="grüß")
    assert (await synced.settle(), store.read_values()) == (["SYNCED"], {"app": '{"n":2,"text":"grüß"}'})
    await node.request("delete", "kv/data/app")
    assert (await synced.settle(), store.read_values()) == (["UNSYNCED"], {})
    await node.request("update", "kv/undelete/app", versions=[2])
    assert (await synced.settle(), list(store.read_values())) == (["SYNCED"], ["app"])
    await node.request("delete", "kv/metadata/app")
    assert (await synced.settle(), store.read_values()) == (["UNSYNCED"], {})
    await synced.write("app", n=3)
    assert (await synced.settle(), store.read_values()) == (["SYNCED"], {"app": '{"n":3}'})
    assert (await synced.associate("app", "remove"))["sync_status"] == "UNSYNCED"
    assert (await synced.read_entries(), store.read_values()) == ([], {})
    await node.request("delete", synced.path)
    assert node.core.components.sync.view.walk() == []


@only("azure-kv")
async def test_failed_association_reports_the_action_to_retry(synced):
    synced.cloud.is_down = True
    for action in ("set", "remove"):
        assert (await synced.associate("app", action))["failed_action"] == action


async def test_an_unchanged_value_and_an_unassociated_secret_cause_no_call(synced, node):
    calls = len(synced.cloud.requests)
    await synced.write("app", n=1)
    await synced.write("other", n=1)
    await node.request("update", "kv/config", max_versions=5)
    await node.request("update", "kv/metadata/app", custom_metadata={"team": "shop"})
    assert (await synced.settle(), len(synced.cloud.requests)) == (["SYNCED"], calls)


async def test_new_tags_are_applied_to_existing_remote_secrets(synced, node, store):
    await node.request("patch", synced.path, custom_tags={"team": "shop"})
    await synced.settle()
    tags = store.read_tags("app")
    assert tags["team"] == "shop"
    assert tags["hashicorp_vault" if store.type == "gcp-sm" else "hashicorp:vault"] == ""


async def test_secret_key_granularity_applies_once_the_association_is_set_again(synced, node, store):
    template = "{{ .SecretPath }}-{{ .SecretKey }}"
    await node.request("patch", synced.path, granularity="secret-key", secret_name_template=template)
    await synced.write("app", user="web", ports=[1, 2])
    await synced.settle()
    assert list(store.read_values()) == ["app"]
    await synced.associate("app")
    assert store.read_values() == {"app-user": "web", "app-ports": "[1,2]"}
    await synced.write("app", user="api")
    await synced.settle()
    assert store.read_values() == {"app-user": "api"}
    assert [entry["sub_key"] for entry in await synced.read_entries()] == ["user"]


async def test_oversized_secret_is_not_synced_and_the_error_states_the_size_limit(synced, node, store):
    await synced.write("app", text="x" * 70_000)
    assert await synced.settle() == ["CLIENT_SIDE_ERROR"]
    assert "too large: it has 70011 bytes" in (await synced.read_entries())[0]["error"]
    with pytest.raises(BadRequest, match=r"too large.* allows (25600|65536)"):
        await synced.associate("app")
    assert store.read_values() == {"app": '{"n":1}'}
    assert ["too large" in text for text in await read_summaries(node.core, "sync_failing")] == [True]
    await synced.write("app", n=2)
    assert await synced.settle() == ["SYNCED"]


@pytest.mark.parametrize(
    ("fault", "value", "cause"), [("is_down", True, "unreachable"), ("throttle_every", 1, "throttled")]
)
async def test_outage_is_reported_and_the_delivery_is_retried(synced, store, fault, value, cause):
    setattr(synced.cloud, fault, value)
    await synced.write("app", n=2)
    assert await synced.settle() == ["EXTERNAL_SERVICE_ERROR"]
    assert cause in (await synced.read_entries())[0]["error"]
    setattr(synced.cloud, fault, 0)
    assert (await synced.settle(60), store.read_values()) == (["SYNCED"], {"app": '{"n":2}'})
    assert "error" not in (await synced.read_entries())[0]


@pytest.mark.parametrize("kind", ["azure-kv", "gcp-sm"])
async def test_throttled_delivery_waits_as_long_as_the_destination_requests(synced, store):
    synced.cloud.inject(store.write_call, status=429, headers={"Retry-After": "50"})
    await synced.write("app", n=2)
    assert await synced.settle() == ["EXTERNAL_SERVICE_ERROR"]
    assert await synced.settle(40) == ["EXTERNAL_SERVICE_ERROR"]
    assert await synced.settle(20) == ["SYNCED"]


async def test_write_with_an_unknown_outcome_is_resent_once(synced, store):
    synced.cloud.inject(store.write_call, status=500, is_after=True)
    await synced.write("app", n=2)
    assert await synced.settle() == ["EXTERNAL_SERVICE_ERROR"]
    await synced.write("app", n=1)
    assert (await synced.settle(1), store.read_values()) == (["SYNCED"], {"app": '{"n":1}'})
    writes = len(synced.cloud.find_requests(store.write_call))
    for _ in range(2):
        await synced.settle(RESEND_DELAY_SECONDS)
        assert len(synced.cloud.find_requests(store.write_call)) == writes + 1


@pytest.mark.parametrize("is_removed", [False, True])
async def test_secret_is_still_managed_if_the_response_to_its_creation_is_lost(sync, store, is_removed):
    if store.type == "gcp-sm":
        store.allow_reading_tags()
    sync.cloud.inject(store.create_call, status=500, is_after=True)
    await sync.write("app", n=1)
    assert (await sync.associate("app"))["sync_status"] == "EXTERNAL_SERVICE_ERROR"
    await (sync.associate("app", "remove") if is_removed else sync.write("app", n=2))
    await sync.settle(60)
    assert store.read_values() == ({} if is_removed else {"app": '{"n":2}'})


@pytest.mark.parametrize("may_read_tags", [False, True])
async def test_unmanaged_remote_secret_is_neither_overwritten_nor_deleted(sync, store, may_read_tags):
    if may_read_tags:
        store.allow_reading_tags()
    store.create_foreign("app", "theirs")
    await sync.write("app", n=1)
    entry = await sync.associate("app")
    assert (entry["sync_status"], "cannot be verified as owned" in entry["error"]) == ("CLIENT_SIDE_ERROR", True)
    assert (await sync.associate("app", "remove"))["sync_status"] == "UNSYNCED"
    assert store.read_values() == {"app": "theirs"}


async def test_unmanaged_secret_that_replaces_a_managed_one_is_neither_overwritten_nor_deleted(synced, store):
    store.erase("app")
    store.create_foreign("app", "theirs")
    await synced.write("app", n=2)
    assert await synced.settle() == ["CLIENT_SIDE_ERROR"]
    await synced.associate("app", "remove")
    assert store.read_values() == {"app": "theirs"}


async def test_a_secret_that_was_deleted_in_the_cloud_is_created_again(synced, store):
    store.erase("app")
    assert (await synced.associate("app"))["sync_status"] == "SYNCED"
    assert store.read_values() == {"app": '{"n":1}'}


async def test_a_recreated_destination_recognizes_its_secrets_by_their_tag(synced, node, store):
    await node.request("delete", synced.path, force_delete=True)
    assert list(store.read_values()) == ["app"]
    store.allow_reading_tags()
    await node.request("update", synced.path, **store.settings, secret_name_template="{{ .SecretPath }}")
    await synced.write("app", n=2)
    await synced.associate("app")
    assert store.read_values() == {"app": '{"n":2}'}


@only("aws-sm")
async def test_aws_calls_use_the_session_of_an_assumed_role(synced, node):
    await node.request("patch", synced.path, role_arn="arn:aws:iam::123456789012:role/sync", external_id="shop-42")
    await synced.write("app", n=2)
    assert await synced.settle() == ["SYNCED"]
    (assumed,) = synced.cloud.find_requests("sts")
    assert (assumed.form["Action"], assumed.form["ExternalId"]) == ("AssumeRole", "shop-42")
    assert "x-amz-security-token" in synced.cloud.requests[-1].headers


@only("aws-sm")
async def test_aws_recreates_a_secret_once_its_deletion_has_finished(synced, store):
    await synced.associate("app", "remove")
    store.cloud.names_being_deleted.add("app")
    assert "scheduled for deletion" in (await synced.associate("app"))["error"]
    store.cloud.names_being_deleted.clear()
    assert (await synced.settle(60), store.read_values()) == (["SYNCED"], {"app": '{"n":1}'})


@only("aws-sm")
async def test_aws_association_can_be_removed_after_a_failed_create_while_the_secret_is_pending_deletion(sync, store):
    store.cloud.names_being_deleted.add("app")
    sync.cloud.inject(store.create_call, status=500)
    await sync.write("app", n=1)
    assert (await sync.associate("app"))["sync_status"] == "EXTERNAL_SERVICE_ERROR"
    await sync.associate("app", "remove")
    assert await sync.settle(60) == []


@only("gcp-sm")
async def test_a_change_during_a_failing_delivery_is_sent_even_if_the_clock_has_not_advanced(
    synced, store, monkeypatch
):
    store_failure = Delivery._store_failure

    async def recover_and_change(*arguments):
        await store_failure(*arguments)
        store.cloud.is_down = False
        await synced.write("app", n=3)

    monkeypatch.setattr(Delivery, "_store_failure", recover_and_change)
    store.cloud.is_down = True
    await synced.write("app", n=2)
    assert (await synced.settle(), store.read_values()) == (["SYNCED"], {"app": '{"n":3}'})


@only("azure-kv")
async def test_azure_accepts_tags_of_up_to_512_characters(synced, node, store):
    await node.request("patch", synced.path, custom_tags={"k" * 512: "v" * 512})
    assert (await synced.settle(), store.read_tags("app")["k" * 512]) == (["SYNCED"], "v" * 512)
    with pytest.raises(BadRequest, match="512 characters"):
        await node.request("patch", synced.path, custom_tags={"team": "v" * 513})


@only("azure-kv")
async def test_azure_does_not_update_a_disabled_secret_until_it_is_enabled(synced, store):
    store.vault.secrets["app"].is_enabled = False
    await synced.write("app", n=2)
    assert (await synced.settle(), store.read_values()) == (["CLIENT_SIDE_ERROR"], {"app": '{"n":1}'})
    assert "SecretDisabled" in (await synced.read_entries())[0]["error"]
    store.vault.secrets["app"].is_enabled = True
    assert (await synced.settle(60), store.read_values()) == (["SYNCED"], {"app": '{"n":2}'})


@only("azure-kv")
async def test_azure_recovers_a_soft_deleted_managed_secret_but_not_a_foreign_one(synced, node, store):
    store.cloud.lag_seconds = 5
    await synced.associate("app", "remove")
    assert (await synced.associate("app"))["sync_status"] == "SYNCED"
    store.create_foreign("db", "theirs")
    store.vault.secrets["db"].is_deleted = True
    await synced.write("db", n=1)
    assert "purge" in (await synced.associate("db"))["error"]
    assert list(store.read_values()) == ["app"]


@only("azure-kv")
async def test_rejected_secret_is_retried_when_the_credentials_are_updated(synced, node, store):
    await node.request("patch", synced.path, client_secret="wrong-secret")
    await synced.write("app", n=2)
    assert await synced.settle() == ["CLIENT_SIDE_ERROR"]
    assert "wrong-secret" not in str(await synced.read_entries())
    await node.request("patch", synced.path, client_secret=store.settings["client_secret"])
    assert await synced.settle() == ["SYNCED"]


@only("gcp-sm")
@pytest.mark.parametrize("call", ["PATCH", ":addVersion", ":destroy"])
async def test_gcp_keeps_exactly_one_version_if_any_response_is_lost(synced, store, call):
    synced.cloud.inject(call, status=503, is_after=True)
    await synced.write("app", n=2)
    await synced.settle()
    assert await synced.settle(60) == ["SYNCED"]
    assert [version.data for version in store.secrets["app"].versions if version.data] == [b'{"n":2}']


@only("gcp-sm")
async def test_gcp_secret_is_created_with_the_replication_policy_of_its_destination(sync, node, store):
    await node.request("patch", sync.path, locational_kms_keys={"us-east1": "projects/p/key"})
    await sync.write("app", n=1)
    await sync.associate("app")
    replica = {"location": "us-east1", "customerManagedEncryption": {"kmsKeyName": "projects/p/key"}}
    assert store.secrets["app"].replication == {"userManaged": {"replicas": [replica]}}


@only("azure-kv")
async def test_retry_is_not_postponed_when_the_clock_steps_back(synced, node, store):
    node.step_clock(7200)
    store.cloud.is_down = True
    await synced.write("app", n=2)
    assert await synced.settle() == ["EXTERNAL_SERVICE_ERROR"]
    node.step_clock(-7200)
    store.cloud.is_down = False
    await synced.settle()
    assert (await synced.settle(60), store.read_values()) == (["SYNCED"], {"app": '{"n":2}'})
