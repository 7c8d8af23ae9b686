"""Logging of requests, and the list of those in flight."""

import json

from structlog.testing import capture_logs
from support.harness.usage import log_in, rule

from strongroom_node.sdk.token import derive_client_id


async def test_rejected_request_is_logged_at_debug_level_without_its_token(node):
    token = await node.token("default")
    with capture_logs() as logs:
        await node.expect_error("read", "sys/mounts", token)
        await node.expect_error("read", "secret/data/nothing")
    (line,) = [line for line in logs if line["event"] == "request rejected"]
    assert (line["log_level"], line["path"], line["operation"]) == ("debug", "sys/mounts", "read")
    assert "permission denied" in line["reason"]
    assert token not in str(logs)


async def test_in_flight_request_has_the_client_id_of_its_audit_record(node):
    await node.policy("monitor", rule("sys/in-flight-req", "read"))
    with_entity = await log_in(node, "web", "monitor")
    entity_id = (await node.request("read", "auth/token/lookup-self", with_entity)).data["entity_id"]
    for token, client_id in ((with_entity, entity_id), (await node.token("monitor"), derive_client_id(("monitor",)))):
        response = await node.request("read", "sys/in-flight-req", token)
        assert [request["client_id"] for request in json.loads(response.raw.body).values()] == [client_id]
