"""The conformance runner notices differences, and never uses a recording of other requests."""

import json

import msgspec
import pytest
from support.conformance.comparison import find_differences
from support.conformance.patterns import find_mismatches, infer_pattern
from support.conformance.recordings import provide_recording, record_area
from support.conformance.scenario import Area, Step, load_area


def build_response(status=200, **body):
    return {"status": status, "type": "application/json", "body": body}


def write_area(directory, step):
    directory.mkdir(exist_ok=True)
    (directory / "kv.yaml").write_text(json.dumps({"scenarios": [{"name": "read", "steps": [step]}]}))
    return load_area("kv", directory)


@pytest.mark.parametrize(
    ("samples", "accepted", "rejected"),
    [
        ([1, 1], 1, True),
        ([1, 2.5], 7, "7"),
        (["a", "a"], "a", "b"),
        (["a", "b"], "c", ""),
        (["vault:v1:ab", "vault:v1:ac"], "vault:v1:z", "vault:v2:ab"),
        (["2030-01-01T00:00:00Z"] * 2, "2031-01-01T00:00:00.5+01:00", "2030-01-01"),
        ([[1], [1]], [1], [1, 1]),
        ([[1], []], [2, 3], None),
        ([{"a": None, "b": 1}, {"a": None}], {"a": None, "c": 1}, {}),
        ([{"a": 1}, {"b": 1}], {}, None),
    ],
)
def test_pattern_permits_only_what_varied_between_runs(samples, accepted, rejected):
    pattern = infer_pattern(samples)
    assert not list(find_mismatches(pattern, accepted, "body"))
    assert list(find_mismatches(pattern, rejected, "body"))


@pytest.mark.parametrize(
    ("rules", "accepted", "rejected"),
    [
        ({}, {"c": 1}, {"a": "y"}),
        ({"only": ["b.1"]}, {"a": "y"}, {"b": [1, 3]}),
        ({"ignore": ["a"]}, {"a": "y"}, {"b": [2, 1]}),
        ({"unordered": ["b"]}, {"b": [2, 1]}, {"b": [2, 2]}),
        ({"anytext": ["a"]}, {"a": "y"}, {"a": ""}),
        ({"same": {"a": "y"}}, {"a": "y"}, {}),
        ({"differs": {"c": 1}}, {"c": 2}, {"c": 1}),
        ({"match": {"a": "^y"}}, {"a": "yx"}, {"a": "xy"}),
        ({"has": {"b": [3]}}, {"b": [3]}, {}),
        ({"lacks": {"b": [2]}}, {"b": [1]}, {}),
        ({"also": [204]}, {"status": 204}, {"status": 404}),
        ({"status_only": True}, {"a": "y"}, {"status": 204}),
    ],
)
def test_rule_permits_only_its_own_difference(rules, accepted, rejected):
    step = Step("GET a", **rules)
    body = {"a": "x", "b": [1, 2]}
    assert not list(find_differences(step, build_response(**body), build_response(**body | accepted)))
    assert list(find_differences(step, build_response(**body), build_response(**body | rejected)))


@pytest.mark.parametrize("change", [{"type": "text/plain"}, {"headers": {"A": None}}, {"x509": {"raw": {"ca": True}}}])
def test_content_type_headers_and_certificates_are_compared(change):
    recorded = build_response() | {"headers": {"A": "1"}, "x509": {"raw": {"ca": False}}}
    assert len(list(find_differences(Step("GET a", type="exact"), recorded, recorded | change))) == 1


@pytest.mark.parametrize(
    ("texts", "status", "errors", "differs"),
    [
        (None, 500, ["b"], False),
        ("exact", 500, ["b"], True),
        (None, 500, [], True),
        (None, 400, ["b"], False),
        (None, 403, ["a"], True),
    ],
)
def test_error_needs_its_status_and_a_message(texts, status, errors, differs):
    recorded = build_response(500, errors=["a"])
    assert any(find_differences(Step("GET a", texts=texts), recorded, build_response(status, errors=errors))) == differs


def test_misspelled_key_of_a_step_is_rejected(tmp_path):
    with pytest.raises(msgspec.ValidationError, match="equals"):
        write_area(tmp_path, {"do": "GET a", "equals": {"a": 1}})


def test_run_with_other_statuses_does_not_loosen_the_recording():
    runs = ({"read": [build_response(status)]} for status in (403, 200, 200, 200, *[200, 403, 404] * 2))
    assert record_area(Area("kv", []), play=lambda _: next(runs)) == {"read": [build_response()]}
    with pytest.raises(RuntimeError, match="cannot record kv"):
        record_area(Area("kv", []), play=lambda _: next(runs))


def test_area_is_recorded_once_for_each_set_of_requests_that_has_no_shared_recording(tmp_path):
    write_area(tmp_path / "scenarios", "GET a")
    (tmp_path / "expected").mkdir()
    (tmp_path / "expected/kv.json").write_text("shared")
    numbers = iter(range(3))
    steps = [{"do": "GET a", "only": ["data"]}, "GET b", {"do": "GET b", "note": "x"}, {"do": "GET b", "as": "none"}]
    areas = [write_area(tmp_path, step) for step in steps]
    paths = [provide_recording(area, tmp_path, tmp_path / "cache", record=lambda _: next(numbers)) for area in areas]
    assert [path.read_text() for path in paths] == ["shared", "0", "0", "1"]
