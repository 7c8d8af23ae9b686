"""The check that `tests/compat/test_schemathesis.py` applies to every response."""

import schemathesis

from strongroom_client.retry import OUTCOME_HEADER


@schemathesis.check
def not_an_internal_error(_context, response, _case):
    """Fail for any 5xx, except the 500 that Vault's clients expect for some invalid requests (`BadRequestAs500`)."""
    is_rejection = response.status_code == 500 and response.headers.get(OUTCOME_HEADER.lower()) == ["rejected"]
    assert response.status_code < 500 or is_rejection, f"server error {response.status_code}"
