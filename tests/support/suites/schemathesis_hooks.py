"""The check that `tests/compat/test_schemathesis.py` applies to every response."""

import schemathesis

from strongroom_client.retry import OUTCOME_HEADER


@schemathesis.check
def not_an_internal_error(_context, response, case):
    """Fail for any 5xx, except those that clients expect.

    These are Vault's 500 for some invalid requests (`BadRequestAs500`), and SCIM's 501 for an optional endpoint that
    a server lacks (RFC 7644, sections 3.11 and 3.12).
    """
    if response.status_code == 501 and case.path.startswith("/identity/scim/v2/"):
        return
    is_rejection = response.status_code == 500 and response.headers.get(OUTCOME_HEADER.lower()) == ["rejected"]
    assert response.status_code < 500 or is_rejection, f"server error {response.status_code}"
