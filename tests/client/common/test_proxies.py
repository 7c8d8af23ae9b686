"""The environment's proxies, as Go's programs read them."""

import pytest

from strongroom_client.common.proxies import select_proxy

SET = {"http": "http://proxy.example:3128", "https": "proxy.example:3129"}


def test_proxy_is_selected_by_url_scheme():
    assert select_proxy("http://github.example/x", SET) == "http://proxy.example:3128"
    assert select_proxy("https://github.example/x", SET) == "http://proxy.example:3129"
    assert select_proxy("https://github.example/x", {"http": "http://p"}) is None
    assert select_proxy("https://github.example/x", {}) is None


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1", "127.8.0.1", "[::1]"])
def test_loopback_hosts_bypass_the_proxy(host):
    assert select_proxy(f"http://{host}:8200/", SET) is None


@pytest.mark.parametrize(
    ("entry", "host", "is_meant"),
    [
        ("*", "a.example", True),
        ("a.example", "a.example", True),
        ("a.example", "b.a.example", True),
        ("a.example", "ba.example", False),
        (".a.example", "b.a.example", True),
        (".a.example", "a.example", False),
        ("*.a.example", "b.a.example", True),
        ("x, A.example", "a.EXAMPLE", True),
        ("10.0.0.0/8", "10.1.2.3", True),
        ("10.0.0.0/8", "11.1.2.3", False),
        ("10.1.2.3", "10.1.2.3", True),
        ("fd00::/8", "[fd00::1]", True),
        ("[fd00::1]:443", "[fd00::1]", True),
        ("a.example:443", "a.example", True),
        ("a.example:80", "a.example", False),
        ("", "a.example", False),
        ("10.0.0.0/8", "a.example", False),
    ],
)
def test_hosts_listed_in_the_no_proxy_variable_bypass_the_proxy(entry, host, is_meant):
    assert (select_proxy(f"https://{host}/", {**SET, "no": entry}) is None) is is_meant
