"""Origins that are close to an allowed one."""

from types import SimpleNamespace

import pytest

from strongroom_node.http.cors import evaluate_cors
from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.settings import CORSSettings

SETTINGS = CORSSettings(("https://a.test", "https://b.test"))


def evaluate(origin, **headers):
    return evaluate_cors(None, SETTINGS, origin, SimpleNamespace(method="GET", headers={"Host": "v.test", **headers}))


@pytest.mark.parametrize(
    "origin", ["https://a.test.evil", "https://a.tes", "http://a.test", "http://v.test.evil", "https://v.test", "null"]
)
def test_origin_must_match_exactly(origin):
    with pytest.raises(HTTPLayerError):
        evaluate(origin)


def test_sec_fetch_site_same_site_is_not_treated_as_same_origin():
    with pytest.raises(HTTPLayerError):
        evaluate("http://v.test", **{"Sec-Fetch-Site": "same-site"})


def test_allowed_origin_gets_no_credentials_unless_configured():
    assert evaluate("https://b.test").headers == {"Access-Control-Allow-Origin": "https://b.test", "Vary": "Origin"}
