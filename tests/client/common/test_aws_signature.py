"""AWS Signature Version 4, compared with botocore."""

import datetime as dt

import pytest
from botocore import auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from strongroom_client.common.aws_signature import AWSKeys, sign_request

NOW = 1_700_000_000
BODY = b"Action=GetCallerIdentity&Version=2011-06-15"


@pytest.mark.parametrize("token", ["", "a session"])
@pytest.mark.parametrize(
    ("service", "url"), [("sts", "https://sts.amazonaws.com/"), ("ec2", "https://ec2.eu-west-1.amazonaws.com:8443")]
)
def test_signature_equals_that_of_botocore(monkeypatch, token, service, url):
    moment = dt.datetime.fromtimestamp(NOW, dt.UTC)
    monkeypatch.setattr(auth, "get_current_datetime", lambda: moment.replace(tzinfo=None))
    ours = sign_request(AWSKeys("AK", "s3cret", token), service, "eu-west-1", url, BODY, NOW, {"X-More": " a  b "})
    theirs = AWSRequest("POST", url, {name: ours[name] for name in ("Content-Type", "Host", "X-More")}, BODY)
    auth.SigV4Auth(Credentials("AK", "s3cret", token or None), service, "eu-west-1").add_auth(theirs)
    assert ours["Authorization"] == theirs.headers["Authorization"]


def test_repr_of_aws_keys_hides_the_secret():
    assert "s3cret" not in repr(AWSKeys("AK", "s3cret", "s3cret"))
