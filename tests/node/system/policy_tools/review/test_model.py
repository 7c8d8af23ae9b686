"""In random histories, the access review and `sys/who` agree with each person's own tokens and a fresh login."""

import os

import pytest
from support.suites.credentials.access_review import WRONGLY_LISTED
from support.suites.credentials.histories import REVIEW_THEMES, History, check_histories, split_seeds

from strongroom_node.system.policy_tools.credentials import Credential

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900), pytest.mark.usefixtures("log_only_errors")]

COMMON_CASES = frozenset(
    {
        *(f"auth/{kind}/ caller is {verdict}" for kind in ("userpass", "approle") for verdict in ("allowed", "denied")),
        *("auth/ldap/ caller is allowed", "auth/jwt/ caller is allowed"),
        *("only a login is allowed", "only a token has the access"),
        *(
            "review lists someone as disabled",
            "review lists someone as needs_approval",
            "who lists someone as overridden",
        ),
    }
)


async def test_review_agrees_with_the_cluster(slapd):
    if seeds := os.environ.get("STRONGROOM_SEEDS"):
        await check_histories(range(*map(int, seeds.split())), ldap_url=slapd.url)
    else:
        await check_histories(range(len(REVIEW_THEMES)), COMMON_CASES, ldap_url=slapd.url)


@pytest.mark.slow
@pytest.mark.parametrize("seeds", split_seeds(100, 600, 25))
async def test_review_agrees_with_the_cluster_in_more_histories(slapd, seeds):
    assert (await check_histories(seeds, ldap_url=slapd.url))["who lists someone as overridden"]


@pytest.mark.sweep
async def test_report_that_ignores_the_groups_of_a_login_deviates(slapd, monkeypatch):
    monkeypatch.setattr(Credential, "policies", property(lambda credential: credential.entry.policies))
    for seed in range(50):
        history = History(seed, ldap_url=slapd.url, is_wanted=lambda deviation: deviation.rule == WRONGLY_LISTED)
        if (await history.run()).deviations:
            return
    pytest.fail("no history found the bug")
