"""A field that Vault knows is never ignored silently."""

import pytest

from strongroom_node.core.field_warnings import warn_of_ignored_fields
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Ignored, Unsupported, coerce_fields
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request

PATH = Path("config", fields={"cache": Ignored("nothing is cached.", default=7), "hsm": Unsupported("use key_ref.")})
EMPTY = [None, "", 0, False, [], {}, "0", "0s", "false"]


def warn(**data):
    return warn_of_ignored_fields(Request(Operation.UPDATE, "config", data), PATH, None)


@pytest.mark.parametrize("value", EMPTY)
def test_empty_value_of_an_ignored_field_is_accepted_without_a_warning(value):
    assert not coerce_fields(PATH.fields, {"hsm": value}).get("hsm")
    assert warn(cache=value, hsm=value) is None


def test_default_value_of_an_ignored_field_is_accepted_without_a_warning():
    assert warn(cache=7) is None


@pytest.mark.parametrize("value", ["a", 1, True, ["a"], {"a": 1}])
def test_unsupported_field_is_rejected_with_an_error_that_names_it(value):
    with pytest.raises(BadRequest, match='"hsm": this field is not supported: use key_ref'):
        coerce_fields(PATH.fields, {"hsm": value})


def test_ignored_field_produces_a_response_with_a_warning():
    response = warn(cache=5)
    assert response.raw is None
    assert response.warnings == ["cache has no effect: nothing is cached."]
