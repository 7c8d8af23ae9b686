"""Validation of the awskms stanza, and the error when the AWS SDK is missing."""

import importlib.util
import subprocess
import sys

import pytest

from strongroom_node.seals import awskms
from strongroom_node.seals.awskms.settings import parse_arn_account, read_settings
from strongroom_node.seals.stanza import SealStanza
from strongroom_storage.seal.errors import SealConfigInvalid


def read(**settings):
    return read_settings(SealStanza("awskms", {"kms_key_id": "alias/unseal", **settings}))


def test_settings_repr_omits_the_credentials():
    settings = read(access_key="hunter1", secret_key="hunter2", session_token="hunter3", region="eu-west-1")
    assert (settings.secret_key, settings.role_session_name) == ("hunter2", "strongroom-seal")
    assert "hunter" not in repr(settings)


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"kms_key_id": ""}, "kms_key_id is required"),
        ({"access_key": "hunter1"}, "access_key and secret_key must be set together"),
        ({"secret_key": "hunter2"}, "access_key and secret_key must be set together"),
        ({"session_token": "hunter3"}, "session_token requires access_key"),
        ({"web_identity_token_file": "/x"}, "web_identity_token_file requires role_arn"),
        ({"endpoint": "ftp://kms.internal"}, "endpoint must be a URL"),
        ({"endpoint": "https://[::1"}, "endpoint must be a URL"),
        ({"region": 5}, "region must be a string"),
    ],
)
def test_invalid_stanza_is_rejected(settings, reason):
    with pytest.raises(SealConfigInvalid, match=reason) as raised:
        read(**settings)
    assert "hunter" not in str(raised.value)


@pytest.mark.parametrize(
    ("key", "account"),
    [
        ("arn:aws:kms:eu-west-1:111122223333:key/1", "111122223333"),
        ("arn:aws-cn:kms:cn-north-1:111122223333:alias/a", "111122223333"),
        ("alias/a", ""),
        ("1234abcd", ""),
        ("a:b:c:d:e:f", ""),
        ("arn:aws:kms", ""),
    ],
)
def test_account_is_parsed_from_a_key_arn(key, account):
    assert parse_arn_account(key) == account


@pytest.mark.parametrize("endpoint", ["kms.internal", "kms.internal:8443"])
def test_endpoint_without_a_scheme_uses_https(endpoint):
    assert read(endpoint=endpoint).endpoint == f"https://{endpoint}"


def test_missing_sdk_error_explains_how_to_install_it(monkeypatch):
    monkeypatch.setattr(awskms, "find_spec", lambda _name: None)
    with pytest.raises(SealConfigInvalid, match='AWS SDK is missing: install the optional dependency group "awskms"'):
        awskms.create_seal({"kms_key_id": "k"})
    assert importlib.util.find_spec(awskms.SDK) is not None


@pytest.mark.integration
def test_sdk_is_imported_only_on_use():
    program = (
        "import sys; from strongroom_node.seals.registry import create_seal, find_seal; find_seal('awskms');"
        " create_seal('shamir'); sys.exit('botocore' in sys.modules or 'aiohttp' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", program], check=False, timeout=30).returncode == 0
