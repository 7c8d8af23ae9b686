"""A write is retried only after a response that proves that it had no effect."""

import json

import pytest

from strongroom_client.response import Response
from strongroom_client.retry import OUTCOME_HEADER, Outcome, classify_response


@pytest.mark.parametrize(
    ("status", "message", "header", "outcome"),
    [
        (503, "Vault is sealed", "", Outcome.RETRYABLE),
        (500, "Vault is sealed", "", Outcome.UNKNOWN),
        (503, "Vault is sealed", "unknown", Outcome.UNKNOWN),
        (503, "no upstream", "", Outcome.UNKNOWN),
        (500, "failed", "rejected", Outcome.RETRYABLE),
        (500, "failed", "a later value", Outcome.UNKNOWN),
        (499, "failed", "", Outcome.REJECTED),
        (501, "not initialized", "", Outcome.REJECTED),
    ],
)
def test_server_error_is_retryable_only_if_the_request_cannot_have_taken_effect(status, message, header, outcome):
    body = json.dumps({"errors": [message]}).encode()
    response = Response(status, {OUTCOME_HEADER: header}, body)
    assert classify_response(response) is outcome
