"""The declarations are consistent, and a list of problems is ordered, bounded and safe to print."""

from graphlib import TopologicalSorter
from string import Formatter

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.health.conditions import Condition
from strongroom_node.problems import commands
from strongroom_node.problems.declared import TYPES_BY_CODE, nodes, security
from strongroom_node.problems.listing import PROBLEMS_PER_CODE_MAX, decode_problems, encode_problems, order_problems
from strongroom_node.problems.problem import SEVERITIES
from strongroom_node.runtime.problems.node import report_conditions


def report(code, node="", text="x"):
    problem_type = TYPES_BY_CODE[code]
    fields = {name: text for _, name, _, _ in Formatter().parse(problem_type.summary) if name}
    return problem_type.report(text, node=node, mount=text, **fields)


def test_causes_are_declared_and_form_no_cycle():
    assert set(TopologicalSorter({code: each.causes for code, each in TYPES_BY_CODE.items()}).static_order()) == set(
        TYPES_BY_CODE
    )


@pytest.mark.parametrize("condition", Condition)
def test_every_condition_is_a_problem(condition):
    assert len(report_conditions([condition.value], {})) == 1


def test_failing_reads_are_omitted_beside_their_cause():
    assert [each.code for each in report_conditions(["reads_failing", "quarantined"], {})] == ["store_corrupt"]


@given(st.sets(st.tuples(st.sampled_from(sorted(TYPES_BY_CODE)), st.sampled_from(["", "a", "b"])), max_size=20))
def test_order_keeps_every_problem_and_puts_causes_first(pairs):
    ordered = order_problems(report(*pair) for pair in pairs)
    assert sorted((each.code, each.node) for each in ordered) == sorted(pairs)
    for position, effect in enumerate(ordered):
        for later in ordered[position + 1 :]:
            is_same_node = later.node == effect.node or "" in {later.node, effect.node}
            assert not (is_same_node and later.code in TYPES_BY_CODE[effect.code].causes)


def test_only_its_own_cause_precedes_a_critical_problem():
    pairs = [("not_checked", "a"), ("audit_device_failing", "b"), ("audit_device_failing", "a"), ("audit_failing", "b")]
    ordered = order_problems(report(*pair) for pair in pairs)
    assert [(each.code, each.node) for each in ordered] == [pairs[1], pairs[3], pairs[2], pairs[0]]
    assert [each.severity for each in ordered[1:]] == list(SEVERITIES[:3])


def test_many_problems_of_one_code_are_truncated_with_their_count():
    expired = [security.ISSUER_EXPIRED.report(mount=f"m{number}/") for number in range(PROBLEMS_PER_CODE_MAX + 7)]
    *listed, last, other = order_problems([*expired, nodes.NODE_SEALED.report()])
    assert len(listed) + 1 == PROBLEMS_PER_CODE_MAX
    assert last.summary.endswith("(and 7 more with this code)")
    assert other.code == "node_sealed"


@pytest.mark.parametrize("code", TYPES_BY_CODE)
def test_hostile_text_is_printable_and_fits_into_an_echo(code):
    problem = report(code, "n1", "{subject}\x1b[2J\n\u202e\ud800" * 1000)
    assert (problem.summary + problem.mount + problem.subject).isprintable()
    assert decode_problems("n1", encode_problems([problem])) == [problem]


def test_echo_can_report_only_its_own_node_and_may_have_a_later_code():
    problem = msgspec.structs.replace(report("disk_full", "other"), code="later")
    (decoded,) = order_problems(decode_problems("n1", encode_problems([problem])))
    assert (decoded.code, decoded.node) == ("later", "n1")


@pytest.mark.parametrize("change", [{"alert": "../x"}, {"severity": "fine"}, {"since": 1e300}, {"code": "a\n"}])
def test_invalid_echo_is_rejected(change):
    fields = msgspec.to_builtins(report("disk_full")) | change
    assert decode_problems("n1", msgspec.msgpack.encode([fields])) is None


def test_tenants_cannot_push_a_problem_of_the_root_namespace_out_of_the_list():
    tenants = [security.ISSUER_EXPIRING.report(mount=f"a/{n}/", period="", is_tenant=True, since=1) for n in range(60)]
    own = security.ISSUER_EXPIRING.report(mount="pki/", period="", since=2)
    assert order_problems([*tenants, own])[0] == own


def test_failing_seal_is_the_first_warning_and_load_the_last():
    pairs = [("seal_unreachable", "b"), ("node_sealed", "a"), ("audit_device_failing", "a"), ("loop_stalls", "a")]
    assert [(each.code, each.node) for each in order_problems(report(*pair) for pair in reversed(pairs))] == pairs


@pytest.mark.parametrize("code", ["reads_failing", "node_lagging"])
def test_remedy_for_a_node_that_is_behind_starts_with_its_status_and_then_tests_its_link(code):
    remedy = report(code).remedy
    assert remedy.startswith(commands.SHOW_SERVICE)
    assert commands.TEST_LINK in remedy
    assert "MTU" not in remedy


def test_no_remedy_names_the_mtu_without_evidence():
    assert [code for code, each in TYPES_BY_CODE.items() if "MTU" in each.remedy] == []
