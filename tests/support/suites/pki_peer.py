"""Generate random PKI roles and requests, and send them to a reference server (Vault or OpenBao)."""

import json
import urllib.error
import urllib.request

HOSTS = """
example.com a.example.com a.b.example.com *.example.com w*b.example.com *.a.example.com web7.example.com evil.com
evilexample.com a.example.com.evil.com localhost x.localhost *.localhost localdomain x.localdomain token root
ann@example.com ann@a.example.com ann@localhost ann@evil.com a@b@example.com ann@*.example.com *.*.example.com
a.*.example.com * *.com com -bad.example.com bad-.example.com a_b.example.com a..example.com .example.com
example.com. a.example.com. *.example.com. xn--bcher-kva.example.com bücher.example.com other.org x.other.org
"""
NAMES = [*HOSTS.split(), "What ever", "a b.example.com", ""]
DOMAINS = [
    "example.com",
    "a.example.com",
    "other.org",
    "web*.example.com",
    "*.example.com",
    "w*b.example.com",
    "com",
    "localhost",
    "*",
    "@example.com",
]
OTHERS = ["1.2.3;UTF8:abc", "1.2.3;UTF8:xyz", "1.2.4;utf8:abc", "nonsense", "1.2.3;INT:5", "1.2.3"]
ALLOWED_OTHERS = ["1.2.3;UTF8:a*", "1.2.4;UTF8:*", "1.2.3;utf-8:xyz"]
URIS = ["spiffe://x/y", "spiffe://evil/y", "https://a.example.com/"]
ADDRESSES = ["10.0.0.1", "10.1.2.3", "192.168.1.1", "::1", "2001:db8::1", "no address", "10.0.0.0/8"]
MOMENTS = ["2020-01-01T00:00:00Z", "2200-01-01T00:00:00Z", "soon"]


def pick_some(random, choices, most=2):
    return random.sample(choices, random.randint(0, min(most, len(choices))))


def random_role(random):
    flags = [
        "allow_any_name",
        "allow_bare_domains",
        "allow_subdomains",
        "allow_glob_domains",
        "allow_token_displayname",
    ]
    usual = [
        "allow_localhost",
        "allow_wildcard_certificates",
        "enforce_hostnames",
        "allow_ip_sans",
        "require_cn",
        "use_csr_common_name",
        "use_csr_sans",
    ]
    role = {name: random.random() < (0.15 if name == "allow_any_name" else 0.4) for name in flags}
    role |= {name: random.random() < 0.8 for name in usual}
    role |= {
        "allowed_domains": pick_some(random, DOMAINS, 3),
        "allowed_uri_sans": pick_some(random, ["spiffe://x/*", "*", "https://a.example.com/"], 1),
        "allowed_other_sans": random.choice([[], ["*"], pick_some(random, ALLOWED_OTHERS)]),
        "allowed_ip_sans_cidr": pick_some(random, ["10.0.0.0/8", "::/0", "192.168.1.1/32"], 1),
        "allowed_serial_numbers": pick_some(random, ["7*", "123", "*"], 1),
        "allowed_user_ids": pick_some(random, ["ann", "b*", "*"], 1),
        "cn_validations": random.choice([["email", "hostname"], ["email"], ["hostname"], ["disabled"]]),
        "key_type": random.choice(["ec", "ec", "any"]),
        "no_store": True,
        "ttl": random.choice([0, 60, 7200]),
        "max_ttl": random.choice([0, 0, 7200]),
        "not_after_bound": random.choice(["permit", "permit", "forbid", "ttl-limited", "2150-01-01T00:00:00Z"]),
        "not_before_bound": random.choice(["permit", "permit", "forbid", "duration"]),
    }
    if role["not_after_bound"].endswith("Z"):
        role["max_ttl"] = 0  # which would also limit `not_after` here, but not in OpenBao
    return role


def random_request(random, common_names, alt_names):
    request = {
        "common_name": random.choice(common_names),
        "alt_names": ",".join(pick_some(random, alt_names, 2)),
        "key_type": "ec",
    }
    for name, choices in (
        ("ip_sans", ADDRESSES),
        ("uri_sans", URIS),
        ("other_sans", OTHERS),
        ("user_ids", ["Ann", "bob", "carl"]),
    ):
        if random.random() < 0.15:
            request[name] = pick_some(random, choices)
    for name, choices in (
        ("serial_number", ["77", "123", "5"]),
        ("ttl", ["30m", "3h", "9000h"]),
        ("not_after", MOMENTS),
        ("not_before", MOMENTS),
    ):
        if random.random() < 0.1:
            request[name] = random.choice(choices)
    if random.random() < 0.1:
        request["exclude_cn_from_sans"] = True
    return request


class Peer:
    """A reference server, over HTTP."""

    def __init__(self, server):
        self.server = server

    def write(self, path, body):
        """Return the data of the response and None, or None and the first error."""
        request = urllib.request.Request(
            f"{self.server.address}/v1/{path}",
            json.dumps(body).encode(),
            {"X-Vault-Token": self.server.token, "Content-Type": "application/json"},
        )
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                return json.loads(response.read() or "{}").get("data"), None
        except urllib.error.HTTPError as error:
            with error:
                return None, json.loads(error.read())["errors"][0]
