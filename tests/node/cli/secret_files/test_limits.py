"""The CLI rejects exactly the secrets that the KV engine rejects."""

import pytest

from strongroom_client.request import encode_json
from strongroom_node.cli.secret_files.limits import check_limits
from strongroom_node.engines.kv.body import BODY_BYTES_MAX, DEPTH_MAX, KEYS_MAX, validate_secret_json
from strongroom_node.sdk.errors import BadRequest


def nest(levels, value):
    return nest(levels - 1, [value]) if levels else value


SECRETS_BEYOND_LIMIT = {
    "bytes": lambda excess: {"a": "x" * (BODY_BYTES_MAX - len('{"a":""}') + excess)},
    "escaped bytes": lambda excess: {"a": "<é" * 1000 + "x" * (BODY_BYTES_MAX - 8008 + excess)},
    "keys": lambda excess: dict.fromkeys(map(str, range(KEYS_MAX + excess)), 1),
    "list items": lambda excess: {"a": [1] * (KEYS_MAX - 1 + excess)},
    "levels": lambda excess: {"a": nest(DEPTH_MAX - 1 + excess, 1)},
    "levels above an empty list": lambda excess: {"a": nest(DEPTH_MAX - 1 + excess, [])},
}


@pytest.mark.parametrize("create_secret", SECRETS_BEYOND_LIMIT.values(), ids=SECRETS_BEYOND_LIMIT)
def test_limit_is_the_same_as_in_the_engine(create_secret):
    check_limits(create_secret(0))
    validate_secret_json(encode_json(create_secret(0)))
    with pytest.raises(ValueError, match="A secret has at most"):
        check_limits(create_secret(1))
    with pytest.raises(BadRequest):
        validate_secret_json(encode_json(create_secret(1)))
