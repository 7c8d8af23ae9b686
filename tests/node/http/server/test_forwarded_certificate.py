"""Client certificates in the header of a proxy that terminates TLS, from the listener's stanza to the request."""

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from support.harness.edge import edge
from support.samples.certificate_headers import FORMATS, encode_base64, encode_envoy, encode_nginx
from support.samples.certificates import SampleCA

from strongroom_node.config.load import load_config
from strongroom_node.server.listeners import build_listener_settings

CA = SampleCA("Issuer", SampleCA())
ANN, BOB, PEER = (CA.issue(name).chain for name in ("ann", "bob", "peer"))
FORWARDED = "X-Forwarded-For: 127.0.0.1"
ANN_HEADER = f"x-cert: {encode_nginx(ANN)}"
DEFAULTS = {
    "authorized_addrs": "127.0.0.1",
    "client_cert_header": "X-Cert",
    "client_cert_header_decoders": "URL,DER",
    "reject_not_authorized": "false",
    "reject_not_present": "false",
}


@pytest.fixture
def configure(tmp_path):
    def load(extra="", **settings):
        lines = "".join(f'x_forwarded_for_{name} = "{value}"\n' for name, value in (DEFAULTS | settings).items())
        file = tmp_path / "server.hcl"
        file.write_text(f'storage "inmem" {{}}\nlistener "tcp" {{\ntls_disable = true\n{lines}{extra}\n}}')
        return load_config([file], {})

    return load


def list_warnings(loaded):
    return [text for text in map(str, loaded.notices) if "cert" in text.rpartition("server.hcl")[2]]


async def send_requests(loaded, *header_lists, preamble=b""):
    """Return each request's chain or error. They share one connection, whose TLS certificate is `PEER`."""
    settings = build_listener_settings(loaded.config.listeners[0], 60)
    results = []
    async with edge(forwarded_for=settings.forwarded_for, proxy_protocol=settings.proxy_protocol) as node:
        client = await node.connect()
        client.send(preamble)
        (await node.connection()).certificates = tuple(PEER)
        for headers in header_lists:
            response = await client.get("/v1/a", *headers)
            if response.status == 200:
                request = node.core.requests.pop()
                results.append(list(filter(None, (request.client_certificate, *request.client_chain))))
            else:
                assert (response.status, node.core.requests) == (400, [])
                results.append(response.errors[0])
    return results


@pytest.mark.parametrize("setting", ["client_cert_header_decoders", "client_cert_decoders"])
@pytest.mark.parametrize("name", FORMATS)
async def test_each_format_yields_the_certificate_and_its_chain(configure, setting, name):
    decoders, encode = FORMATS[name]
    loaded = configure(**{"client_cert_header_decoders": "", setting: decoders})
    chains = [ANN, BOB[:1]]
    assert await send_requests(loaded, *([FORWARDED, f"X-Cert: {encode(chain)}"] for chain in chains)) == chains
    assert not list_warnings(loaded)


@pytest.mark.guarantee(label="G65")
@pytest.mark.parametrize(
    ("settings", "chain"),
    [
        ({}, ANN),
        ({"authorized_addrs": "127.0.0.2"}, PEER),
        ({"authorized_addrs": "127.0.0.2", "client_cert_keep_unauthorized": "true"}, PEER),
        ({"client_cert_header": ""}, PEER),
    ],
)
async def test_header_counts_only_from_an_authorized_address(configure, settings, chain):
    assert await send_requests(configure(**settings), ["X-Forwarded-For: 127.0.0.2", ANN_HEADER]) == [chain]


@pytest.mark.guarantee(label="G65")
async def test_each_request_of_a_connection_has_its_own_certificate_and_never_that_of_the_proxy(configure):
    chains = {
        (FORWARDED, ANN_HEADER): ANN,
        (FORWARDED,): [],
        (FORWARDED, f"X-Cert: {encode_nginx(BOB[:1])}"): BOB[:1],
        (): [],
        (ANN_HEADER,): [],
        (FORWARDED, ANN_HEADER.replace("x-cert", "x_cert")): [],
        **{(FORWARDED, f"X-Cert: {value}"): [] for value in ("", "::", "(null)")},
    }
    assert await send_requests(configure(), *chains) == list(chains.values())


@pytest.mark.guarantee(label="G65")
@pytest.mark.parametrize(
    ("behavior", "balancer", "authorized", "chain"),
    [
        ("deny_unauthorized", "127.0.0.1", "192.0.2.1", ANN),
        ("allow_authorized", "127.0.0.1", "192.0.2.1", ANN),
        ("allow_authorized", "127.0.0.1", "127.0.0.1", PEER),  # the balancer passes a client's TLS through
        ("allow_authorized", "127.0.0.2", "192.0.2.1", PEER),
        ("use_always", "127.0.0.2", "192.0.2.1", []),
    ],
)
async def test_proxy_protocol_cannot_be_used_to_claim_an_authorized_address(
    configure, behavior, balancer, authorized, chain
):
    extra = f'proxy_protocol_behavior = "{behavior}"\nproxy_protocol_authorized_addrs = "{balancer}"'
    loaded = configure(extra, authorized_addrs=authorized)
    preamble = b"PROXY TCP4 192.0.2.1 127.0.0.1 1234 8200\r\n"
    assert await send_requests(loaded, [FORWARDED, ANN_HEADER], preamble=preamble) == [chain]
    assert bool(list_warnings(loaded)) == (behavior == "use_always")


INVALID_HEADERS = {
    "is repeated": ("URL,DER", [encode_nginx(ANN), ""]),
    "expect PEM": ("URL,DER", [encode_base64(ANN)]),
    "no END line": ("URL,DER", [encode_nginx(ANN)[:-40]]),
    "expect base64": ("BASE64", [encode_nginx(ANN)]),
    "not a certificate": ("BASE64", ["," + encode_base64(ANN)]),
    "supported key": ("BASE64", [encode_base64([CA.issue(key=ec.generate_private_key(ec.SECP256K1())).der])]),
    "exceeds 32768 bytes": ("BASE64", [encode_base64(ANN * 50)]),
    "one element": ("Envoy", [f"{encode_envoy(ANN)},Hash=ab"]),
    "different certificates": ("Envoy", [f'Cert="{encode_nginx(BOB[:1])}";DNS=a;Chain="{encode_nginx(ANN)}"']),
}


@pytest.mark.parametrize("cause", INVALID_HEADERS)
async def test_invalid_header_is_rejected_with_its_cause_and_the_connection_stays_usable(configure, cause):
    decoders, values = INVALID_HEADERS[cause]
    headers = [FORWARDED, *(f"X-Cert: {value}" for value in values)]
    error, next_chain = await send_requests(configure(client_cert_header_decoders=decoders), headers, [FORWARDED])
    assert cause in error
    assert next_chain == []


@pytest.mark.parametrize(
    ("settings", "warning", "chain"),
    [
        ({"client_cert_header_decoders": "URL,HEX"}, "unknown decoder; valid", []),
        ({"client_cert_decoders": "RFC9440"}, "differ; remove one", []),
        ({"client_cert_header": "X-Cert:"}, "must be the name of a header", []),
        ({"client_cert_header": ""}, "must be the name of a header", PEER),
        ({"authorized_addrs": ""}, "with x_forwarded_for_authorized_addrs", PEER),
        ({"authorized_addrs": "0.0.0.0/0"}, "could log in with another's certificate", []),
        ({"authorized_addrs": "127.0.0.1,::/0"}, "could log in with another's certificate", []),
    ],
)
async def test_unusable_or_unsafe_setting_causes_a_warning(configure, settings, warning, chain):
    loaded = configure(**settings)
    (message,) = list_warnings(loaded)
    assert warning in message
    assert await send_requests(loaded, [FORWARDED, ANN_HEADER]) == [chain]
