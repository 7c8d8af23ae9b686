"""Logging of requests."""

from structlog.testing import capture_logs


async def test_rejected_request_is_logged_at_debug_level_without_its_token(node):
    token = await node.token("default")
    with capture_logs() as logs:
        await node.expect_error("read", "sys/mounts", token)
        await node.expect_error("read", "secret/data/nothing")
    (line,) = [line for line in logs if line["event"] == "request rejected"]
    assert (line["log_level"], line["path"], line["operation"]) == ("debug", "sys/mounts", "read")
    assert "permission denied" in line["reason"]
    assert token not in str(logs)
