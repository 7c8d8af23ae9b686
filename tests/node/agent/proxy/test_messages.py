"""The proxy interprets a request's headers as the server does."""

import pytest

from strongroom_node.agent.proxy.messages import ProxyRequest, add_cache_hit_headers, build_response

REQUEST = ProxyRequest("GET", "/v1/a", (("x-vault-token", "first"), ("X-VAULT-TOKEN", "second"), ("Upgrade", "")))


def test_first_value_of_a_repeated_header_counts_in_any_case():
    assert REQUEST.token == "first"


@pytest.mark.parametrize(("name", "token"), [("X-Vault-Token", "new"), ("X-Vault-Token", ""), ("upgrade", "")])
def test_replacing_a_header_removes_all_its_values(name, token):
    assert REQUEST.token
    request = REQUEST.with_header(name, token)
    assert [value for key, value in request.headers if key.lower() == name.lower()] == [token] * bool(token)
    assert request.token == ("first" if name == "upgrade" else token)


def test_request_is_wrapped_if_any_of_its_wrapping_headers_says_so():
    assert ProxyRequest("GET", "/v1/a", (("X-Vault-Wrap-TTL", "0"), ("x-vault-wrap-ttl", "60"))).is_wrapped


def test_cache_hit_replaces_the_headers_of_an_upstream_cache():
    response = build_response(200, [("x-cache", "MISS"), ("AGE", "9"), ("Date", "then"), ("A", "b")])
    assert add_cache_hit_headers(response, 2.5).header_pairs == (("A", "b"), ("X-Cache", "HIT"), ("Age", "2"))
