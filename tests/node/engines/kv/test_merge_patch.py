"""Merge patch: the examples of RFC 7386, and a plain implementation as the oracle."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.harness.faults.pauses import counted_calls

from strongroom_node.engines.kv.body import DEPTH_MAX
from strongroom_node.engines.kv.merge_patch import merge_patch
from strongroom_node.sdk.errors import BadRequest

# RFC 7386, Appendix A: original, patch, result.
EXAMPLES = [
    ('{"a":"b"}', '{"a":"c"}', '{"a":"c"}'),
    ('{"a":"b"}', '{"b":"c"}', '{"a":"b","b":"c"}'),
    ('{"a":"b"}', '{"a":null}', "{}"),
    ('{"a":"b","b":"c"}', '{"a":null}', '{"b":"c"}'),
    ('{"a":["b"]}', '{"a":"c"}', '{"a":"c"}'),
    ('{"a":"c"}', '{"a":["b"]}', '{"a":["b"]}'),
    ('{"a":{"b":"c"}}', '{"a":{"b":"d","c":null}}', '{"a":{"b":"d"}}'),
    ('{"a":[{"b":"c"}]}', '{"a":[1]}', '{"a":[1]}'),
    ('["a","b"]', '["c","d"]', '["c","d"]'),
    ('{"a":"b"}', '["c"]', '["c"]'),
    ('{"a":"foo"}', "null", "null"),
    ('{"a":"foo"}', '"bar"', '"bar"'),
    ('{"e":null}', '{"a":1}', '{"e":null,"a":1}'),
    ("[1,2]", '{"a":"b","c":null}', '{"a":"b"}'),
    ("{}", '{"a":{"bb":{"ccc":null}}}', '{"a":{"bb":{}}}'),
]


@pytest.mark.parametrize(("target", "patch", "result"), EXAMPLES)
def test_merge_patch_matches_the_rfc_7386_examples(target, patch, result):
    assert msgspec.json.decode(merge_patch(target.encode(), patch.encode())) == msgspec.json.decode(result)


def reference_merge_patch(target, patch):
    """Apply the pseudocode of RFC 7386, section 2."""
    if not isinstance(patch, dict):
        return patch
    merged = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            merged.pop(name, None)
        else:
            merged[name] = reference_merge_patch(merged.get(name), value)
    return merged


JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-5, 5) | st.text(max_size=3),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.sampled_from("abc"), inner, max_size=3),
    max_leaves=12,
)


@pytest.mark.integration
@given(JSON, JSON)
def test_merge_patch_matches_the_rfc_pseudocode(target, patch):
    merged = merge_patch(msgspec.json.encode(target), msgspec.json.encode(patch))
    assert msgspec.json.decode(merged) == reference_merge_patch(target, patch)


def test_patch_beyond_the_nesting_limit_is_rejected():
    with pytest.raises(BadRequest, match="nested"):
        merge_patch(b"{}", b'{"a":' * (DEPTH_MAX + 5) + b"1" + b"}" * (DEPTH_MAX + 5))


def test_merge_patch_preserves_number_formatting():
    merged = merge_patch(b'{"a":1.10,"b":1E400,"c":123456789012345678901234567890,"d":[0.10]}', b'{"e":2.50}')
    assert merged == b'{"a":1.10,"b":1E400,"c":123456789012345678901234567890,"d":[0.10],"e":2.50}'


def test_merge_patch_cost_does_not_grow_with_depth():
    def count_passes(depth):
        target, patch = (b'{"a":' * depth + value + b"}" * depth for value in (b'"%s"' % (b"x" * 300_000), b"1"))
        with counted_calls() as calls:
            merge_patch(target, patch)
        return calls.by_name["decode"], calls.by_name["encode"]

    assert count_passes(DEPTH_MAX - 1) == count_passes(1) == (2, 1)
