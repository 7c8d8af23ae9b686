import pytest

from strongroom_node.config.listener import REQUEST_BYTES_MAX, decode_listener
from strongroom_node.config.report import NoticeCollector
from strongroom_node.hcl import HCLError, blocks, parse


def parse_listener(body, kind="tcp"):
    (block,) = blocks(parse(f'listener "{kind}" {{ {body} }}'), "listener")
    return decode_listener(block, NoticeCollector("f"))


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ('tls_cert_file = "c"', "'tls_key_file' must be set, or tls_disable = true"),
        ('tls_disable = 1 tls_min_version = "ssl3"', "tls_min_version must be one of tls10, tls11, tls12, tls13"),
        (
            'tls_disable = 1 tls_min_version = "tls13" tls_max_version = "tls12"',
            "tls_min_version must not be greater than tls_max_version",
        ),
        ('tls_disable = 1 proxy_protocol_behavior = "maybe"', "proxy_protocol_behavior must be"),
        (
            'tls_disable = 1 proxy_protocol_behavior = "deny_unauthorized"',
            "proxy_protocol_authorized_addrs must be set",
        ),
        ("tls_disable = 1 x_forwarded_for_hop_skips = -1", "x_forwarded_for_hop_skips cannot be negative"),
        ('tls_disable = 1 role = "chief"', "role must be default or metrics_only"),
        ('tls_disable = 1 telemetry { metrics_path = "/m" }', "metrics_path requires metrics_only"),
        (
            'tls_disable = 1 custom_response_headers { "default" = { "x-vault-a" = "b" } }',
            "X-Vault headers cannot be set",
        ),
        (
            "tls_require_and_verify_client_cert = 1 tls_disable_client_certs = 1",
            "are mutually exclusive",
        ),
        ('tls_pki_path = "pki/sign/n" tls_cert_file = "c"', "tls_pki_path and tls_cert_file are mutually exclusive"),
        ('tls_pki_path = "pki/issue/n" tls_pki_names = "a"', "tls_pki_path must be MOUNT/sign/ROLE"),
        ('tls_pki_names = ["a"]', "tls_pki_path must be MOUNT/sign/ROLE"),
        ('tls_pki_path = "pki/sign/n"', "tls_pki_names must list"),
    ],
)
def test_invalid_listener_is_rejected(body, reason):
    with pytest.raises(HCLError, match=reason.replace("[", r"\[")):
        parse_listener(body)


GOOD = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"


@pytest.mark.parametrize("obsolete", ["TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", "TLS_RSA_WITH_AES_128_CBC_SHA"])
def test_obsolete_cipher_suites_are_dropped_with_a_notice(obsolete):
    collector = NoticeCollector("f")
    (block,) = blocks(
        parse(f'listener "tcp" {{\n tls_disable = 1\n tls_cipher_suites = "{GOOD},{obsolete}"\n}}'), "listener"
    )
    assert decode_listener(block, collector).tls_cipher_suites == (GOOD,)
    (notice,) = collector.notices
    assert str(notice) == f"tls_cipher_suites: ignoring suites that are no longer supported: {obsolete} at f:3:22"
    with pytest.raises(HCLError, match=f"none of these suites is supported: {obsolete}"):
        parse_listener(f'tls_disable = 1 tls_cipher_suites = ["{obsolete}"]')


def test_unknown_cipher_suite_is_rejected():
    with pytest.raises(HCLError, match="entry 2 is an unsupported cipher suite"):
        parse_listener(f'tls_disable = 1 tls_cipher_suites = "{GOOD}, AES256-SHA"')


def test_max_request_size_zero_is_the_default_and_negative_is_unlimited():
    assert parse_listener("tls_disable = true max_request_size = 0").max_request_size == REQUEST_BYTES_MAX
    assert parse_listener("max_request_size = 0", "unix").max_request_size == REQUEST_BYTES_MAX
    assert parse_listener("tls_disable = true max_request_size = -1").max_request_size == -1


def test_listener_address_and_type_have_defaults():
    config = parse_listener('tls_disable = true address = "[::1]:9000"')
    assert (config.host, config.port, config.cluster_address) == ("::1", 9000, "[::1]:9001")
    assert parse_listener("", "unix").address == "/run/vault.sock"
    (block,) = blocks(parse('listener { type = "TCP" tls_disable = true }'), "listener")
    assert decode_listener(block, NoticeCollector("f")).type == "tcp"
