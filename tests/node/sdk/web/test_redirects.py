import pytest

from strongroom_node.sdk.web.redirects import matches_redirect_uri


@pytest.mark.parametrize(
    ("registered", "requested", "is_same"),
    [
        ("https://a/cb", "https://a/cb", True),
        ("https://a/cb", "https://a:8443/cb", False),
        ("https://a/cb", "https://a/cb?x", False),
        ("http://127.0.0.1/cb", "http://127.0.0.1:5000/cb", True),
        ("http://127.0.0.1:9/cb", "http://127.0.0.1:5000/cb", True),
        ("http://[::1]/cb", "http://[::1]:5000/cb", True),
        ("http://localhost/cb", "http://localhost:5000/cb", True),
        ("http://127.0.0.1/cb", "http://127.0.0.1:5000/other", False),
        ("http://127.0.0.1/cb", "https://127.0.0.1/cb", False),
        ("http://127.0.0.1/cb", "http://127.0.0.1:x/cb", False),
        ("http://127.0.0.1/cb", "http://127.0.0.1@evil.example/cb", False),
        ("http://127.0.0.1/cb", "http://evil@127.0.0.1/cb", False),
        ("http://127.0.0.1.evil.example/cb", "http://127.0.0.1.evil.example:1/cb", False),
    ],
)
def test_redirect_uri_must_match_except_for_a_loopback_port(registered, requested, is_same):
    assert matches_redirect_uri(registered, requested) is is_same


def test_redirect_uri_with_a_backslash_in_its_host_does_not_match():
    assert not matches_redirect_uri("http://[::1]/callback", "http://example.com\\[::1]/callback")
    assert not matches_redirect_uri("http://[::1]/callback", "http://[::1]\\example.com/callback")
