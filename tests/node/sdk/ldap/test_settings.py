"""Reading and checking Vault's parameters."""

import ssl

import pytest
import trustme

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import coerce_fields
from strongroom_node.sdk.ldap.settings import FIELDS, Settings, parse_settings
from strongroom_node.sdk.request import Operation, Request


def parse(before=None, **data):
    request = Request(Operation.UPDATE, "x", data=data, fields=coerce_fields(FIELDS, data))
    return parse_settings(request, before or Settings())


def test_request_fields_match_the_settings_struct():
    assert set(FIELDS) == set(Settings.__struct_fields__)


def test_update_keeps_omitted_settings():
    first = parse(
        url="ldaps://a, ldap://b:390 ", bindpass="s3cret", request_timeout="5s", userfilter="(uid={{.Username}})"
    )
    second = parse(first, userfilter="", max_page_size="100")
    assert [(address.host, address.port, address.has_tls) for address in second.addresses()] == [
        ("a", 636, True),
        ("b", 390, False),
    ]
    assert (second.userfilter, second.bindpass, second.request_timeout) == (
        "({{.UserAttr}}={{.Username}})",
        "s3cret",
        5,
    )
    assert "s3cret" not in repr(second) + str(second.describe())


@pytest.mark.parametrize(
    "data",
    [
        {"url": ""},
        {"url": "http://a"},
        {"url": "a:389"},
        {"url": "ldap://"},
        {"url": "ldap://a:99999"},
        {"url": ",".join(["ldap://a"] * 9)},
        {"tls_min_version": "tls99"},
        {"tls_max_version": "tls11"},
        {"certificate": "nonsense"},
        {"client_tls_cert": "nonsense"},
        {"userfilter": "(uid={{.Password}})"},
        {"userfilter": "uid={{.Username}}"},
        {"client_tls_cert": "", "client_tls_key": "key"},
        {"dereference_aliases": "sometimes"},
        {"request_timeout": -1},
    ],
)
def test_invalid_settings_are_rejected(data):
    with pytest.raises(BadRequest):
        parse(**data)


@pytest.mark.integration
def test_tls_context_follows_the_settings():
    ca = trustme.CA()
    issued = ca.issue_cert("client.example")
    certificate, key = issued.cert_chain_pems[0].bytes().decode(), issued.private_key_pem.bytes().decode()
    context = parse(certificate=ca.cert_pem.bytes().decode(), client_tls_cert=certificate, client_tls_key=key).tls()
    assert context.verify_mode is ssl.CERT_REQUIRED
    assert context.check_hostname
    assert context.cert_store_stats()["x509_ca"] == 1
    assert parse(insecure_tls=True).tls().verify_mode is ssl.CERT_NONE
    with pytest.raises(BadRequest, match="not a valid key pair"):
        parse(client_tls_cert=certificate, client_tls_key=ca.issue_cert("other").private_key_pem.bytes().decode())
