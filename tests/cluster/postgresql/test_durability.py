import pytest

from strongroom_cluster.postgresql.durability import list_durability_risks


@pytest.mark.parametrize(
    ("names", "hosts"),
    [("", 1), ("a", 2), ("germany", 2), ("FIRST 2 (a, b)", 3), ("ANY 2 (a,b)", 3), ("2(a,b)", 3), ('"a, b"', 2)],
)
def test_no_risk_is_reported_if_every_standby_is_synchronous(names, hosts):
    assert list_durability_risks("on", names, hosts) == []


@pytest.mark.parametrize(
    ("names", "cause"),
    [
        ("FIRST 1 (a, b)", "only 1 of 2"),
        ("any 1 (a, b)", "only 1 of 2"),
        ('2 (a, "b ""c""", d)', "only 2 of 3"),
        ("a,b", "only 1 of 2"),
        ("*", "any standby"),
        ('FIRST 2 (a, "*")', "any standby"),
        ("", "no synchronous standby"),
    ],
)
def test_risk_is_reported_if_the_primary_can_commit_without_a_promotable_standby(names, cause):
    (risk,) = list_durability_risks("on", names, 2)
    assert cause in risk
    assert "lost unless it is stopped" in risk
