"""A page loads its status again only if that can succeed."""

import pytest

WATCH = """async ({ failures, numUses }) => {
  const { ApprovalError, APIError } = await import("/ui/api.js");
  const { watchStatus } = await import("/ui/components/live_status.js");
  const { session } = await import("/ui/session.js");
  const errors = {
    approval: new ApprovalError({}),
    mfa: new APIError(403, "this path requires MFA; send phone in X-Vault-MFA"),
    outage: new APIError(503, "no leader"),
  };
  const controller = new AbortController();
  let count = 0;
  async function load() {
    const error = errors[failures[count++]];
    if (error) throw error;
  }
  session.token.num_uses = numUses;
  await watchStatus(controller.signal, load, () => (count < 3 ? 0 : Infinity)).start().catch(() => {});
  // A timer that has the same tick shows when the watch would have sent all its polls.
  const { repeat } = await import("/ui/timers.js");
  let ticks = 0;
  await new Promise((resolve) => repeat(controller.signal, 500, () => ++ticks === 4 && resolve()));
  controller.abort();
  session.token.num_uses = 0;
  return count;
}"""


@pytest.mark.parametrize(
    ("failures", "num_uses", "load_count"),
    [
        ([], 0, 3),
        ([None, "outage"], 0, 3),
        (["outage"], 0, 1),
        ([None, "approval"], 0, 2),
        ([None, "mfa"], 0, 2),
        ([], 5, 1),
    ],
)
def test_polling_stops_after_a_failed_first_load_a_prompt_or_with_limited_uses(tab, failures, num_uses, load_count):
    assert tab.page.evaluate(WATCH, {"failures": failures, "numUses": num_uses}) == load_count
