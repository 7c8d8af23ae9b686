"""The one classification of HTTP statuses as throttling or as an outage."""

import pytest

from strongroom_node.sdk.errors import SystemThrottled, SystemUnreachable
from strongroom_node.sdk.web import WebResponse
from strongroom_node.sdk.web.status import require_available


def classify(status, **options):
    try:
        require_available(WebResponse(status, {"retry-after": "3"}, b""), **options)
    except SystemUnreachable as error:
        return error
    return None


def test_only_429_is_throttling_and_only_408_and_server_errors_are_outages():
    classes = {status: type(error) for status in range(200, 600) if (error := classify(status))}
    assert classes == {429: SystemThrottled} | dict.fromkeys((408, *range(500, 600)), SystemUnreachable)


@pytest.mark.parametrize(("status", "options"), [(429, {}), (403, {"is_throttled": True})])
def test_throttling_carries_the_requested_delay(status, options):
    assert classify(status, **options).retry_after_seconds == 3


def test_message_names_the_system_or_gives_the_reason():
    assert str(classify(502, system="Okta")) == "Okta returned status 502"
    assert str(classify(502, reason="no leader")) == "no leader"
    assert str(classify(429)) == "status 429"
