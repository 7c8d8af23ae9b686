"""On hold after a takeover, no path, task or revocation of this engine changes GCP."""

from support.fakes.gcp.discovery import PROJECT
from support.fakes.gcp.mounts import PROJECT_NAME, SCOPE, format_bindings
from support.harness.hold import activate, run_all_work, start_hold, try_everything_on_hold, try_own_credential


async def test_gcp_is_not_modified_during_the_takeover_hold(node, gcp, app):
    keys = {"secret_type": "service_account_key", "bindings": format_bindings({PROJECT_NAME: ["roles/viewer"]})}
    bodies = {
        "roleset/app": {"project": PROJECT, **keys},
        "static-account/app": {"service_account_email": app.email, **keys},
        "impersonated-account/app": {"service_account_email": app.email, "token_scopes": SCOPE},
        "config": {"rotation_period": "24h"},
    }
    for path, body in bodies.items():
        await node.request("update", f"gcp/{path}", **body)
    lease = await node.request("read", "gcp/static-account/app/key")
    gcp.requests.clear()
    rejected = await try_everything_on_hold(node, "gcp/", [lease], bodies)
    assert [str(request) for request in gcp.requests if request.method != "GET" and request.path != "/token"] == []
    assert not {"config", "impersonated-account/app"} & {path for path, _ in rejected}
    await try_own_credential(node, "read", "gcp/static-account/app/key")
    assert len(app.keys) == 1
    await activate(node)
    assert not app.keys


async def test_lease_of_a_key_that_has_not_propagated_stays_on_hold_until_the_key_is_deleted(node, app):
    fields = {"service_account_email": app.email, "secret_type": "service_account_key"}
    await node.request("update", "gcp/static-account/app", **fields)
    await start_hold(node)
    lease_id = (await node.request("read", "gcp/static-account/app/key", ttl=20)).secret.lease_id
    key_id, key = app.keys.popitem()
    assert "may still exist" in str(await node.expect_error("update", "sys/leases/revoke", lease_id=lease_id))
    app.keys[key_id] = key
    await run_all_work(node, 30)
    assert not app.keys
