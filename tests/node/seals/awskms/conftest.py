import pytest
from support.servers.moto import REGION


@pytest.fixture(autouse=True)
def _no_aws(monkeypatch, tmp_path):
    """Hide the machine's AWS credentials, and disable the metadata service."""
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE", "AWS_REGION"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "no-config"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "no-credentials"))


@pytest.fixture
def settings(moto):
    """Return the settings of a seal stanza for a new key."""
    return {
        "region": REGION,
        "endpoint": moto.address,
        "access_key": "AKIDEXAMPLE",
        "secret_key": "secret-of-aws",
        "kms_key_id": moto.make_key(),
    }
