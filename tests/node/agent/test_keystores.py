"""`pkiCert` encodes a keystore locally, and reuses it after a restart."""

import json
import time
from types import SimpleNamespace

import pytest
from support.samples.certificates import SampleCA
from support.samples.keystores import PASSWORD_FIELDS, open_keystore

from strongroom_client.common.clock import SystemClock
from strongroom_node.agent.config.schema import TemplateConfig
from strongroom_node.agent.fetch import Fetcher
from strongroom_node.agent.outputs import write_outputs
from strongroom_node.agent.template import EvaluationInputs, TemplateError, TemplateOptions, parse_template
from strongroom_node.agent.template.local import LocalError

INPUTS = EvaluationInputs({}, 0, lambda _limit: 0)


class FakePKI:
    """A session whose server issues PEM, and records the body of each request."""

    settings = SimpleNamespace(address="https://vault.test", namespace="")

    def __init__(self):
        self.ca = SampleCA("CA", now=time.time())
        self.bodies = []
        self.overrides = {}

    def with_approval(self, *, on_pending):
        return self

    async def request(self, method, path, body, *, token):
        self.bodies.append(body)
        leaf = self.ca.issue("web")
        data = {"certificate": leaf.pem, "private_key": leaf.key_pem, "issuing_ca": self.ca.pem, **self.overrides}
        return SimpleNamespace(body=json.dumps({"data": data}).encode())


class Agent:
    """Renders one template as an agent does after its start."""

    def __init__(self, directory, output_format):
        self.server = FakePKI()
        self.format = output_format
        self.destination = directory / "out"
        self.record = directory / ".out.pkicert"

    async def start(self, body="{{ .Keystore }}", password="MARKED", more=""):
        arguments = f'"common_name=web" "format={self.format}" "{PASSWORD_FIELDS[self.format]}={password}" {more}'
        options = TemplateOptions(certificate_destinations=(str(self.destination),))
        template = parse_template(f'{{{{ with pkiCert "pki/issue/web" {arguments} }}}}{body}{{{{ end }}}}', options)
        fetcher = Fetcher(SimpleNamespace(clock=SystemClock()), self.server)
        (request,) = template.evaluate({}, INPUTS).missing
        saved = await fetcher.load_saved_certificate(request)
        result = saved and template.evaluate({request: saved.value}, INPUTS)
        if not result or result.certificates_with_lost_key:
            result = template.evaluate({request: (await fetcher.fetch(request, "token", "")).value}, INPUTS)
        config = TemplateConfig(contents="unused", destination=str(self.destination))
        write_outputs(config, result, stale_files=None, is_rewrite=False)
        return result

    def open(self, password="MARKED"):
        return open_keystore(self.format, self.destination.read_bytes(), password)


@pytest.fixture(params=PASSWORD_FIELDS)
def agent(request, tmp_path, log):
    return Agent(tmp_path, request.param)


async def test_destination_has_the_raw_keystore_with_the_key_and_the_chain(agent):
    await agent.start(more='"jks_private_key_alias=Server" "pkcs12_encoder=modern2026"')
    key, (leaf, ca), aliases = agent.open()
    leaf.verify_directly_issued_by(ca)
    assert key.public_key() == leaf.public_key()
    assert aliases == ["server" if agent.format == "jks_bundle" else "1"]


async def test_response_without_a_key_becomes_a_trust_store(agent):
    agent.server.overrides = {"private_key": None}
    await agent.start()
    key, _, aliases = agent.open()
    assert (key, aliases) == (None, ["1", "2"])


async def test_server_receives_no_keystore_argument(agent):
    more = '"pkcs12_password=MARKED" "jks_password=MARKED" "jks_private_key_alias=a" "pkcs12_encoder=modern2026"'
    await agent.start(more=more)
    assert agent.server.bodies == [{"common_name": "web"}]


async def test_record_has_no_keystore_and_its_request_hash_does_not_depend_on_the_password(agent):
    records = []
    for password in ("MARKED-1", "MARKED-2"):
        result = await agent.start(password=password)
        assert "MARKED" not in agent.record.read_text() + repr(result)
        records += json.loads(agent.record.read_text())["certificates"]
    assert [(record["keystore"], record["private_key"]) for record in records] == [("", "")] * 2
    assert records[0]["request_digest"] == records[1]["request_digest"]


@pytest.mark.parametrize(
    "body",
    [
        "{{ .Keystore }}",
        "{{ .Keystore }}\n",
        '{{ .Cert }}{{ .Keystore | writeToFile "DIRECTORY/other" "" "" "0600" }}',
        '{{ .Keystore }}{{ .Key | writeToFile "DIRECTORY/other" "" "" "0600" }}',
    ],
)
async def test_restart_keeps_the_bytes_of_every_file(agent, tmp_path, body):
    snapshots = []
    for _ in range(3):
        result = await agent.start(body.replace("DIRECTORY", str(tmp_path)))
        snapshots.append({path: path.read_bytes() for path in tmp_path.iterdir()})
    assert snapshots[0] == snapshots[2]
    assert (len(agent.server.bodies), result.key_only_certificates) == (1, ())


@pytest.mark.parametrize("change", [{"password": "changed"}, {"more": '"jks_private_key_alias=changed"'}])
async def test_changed_password_or_option_causes_one_new_keystore(agent, change):
    await agent.start()
    for _ in range(2):
        await agent.start(**change)
    assert agent.open(change.get("password", "MARKED")).key
    assert len(agent.server.bodies) == 2


@pytest.mark.parametrize("end", [0, -1])
async def test_truncated_keystore_is_replaced(agent, end):
    await agent.start()
    agent.destination.write_bytes(agent.destination.read_bytes()[:end])
    await agent.start()
    assert agent.open().key


async def test_invalid_password_fails_before_a_certificate_is_issued(agent):
    with pytest.raises(LocalError, match="limit of 255"):
        await agent.start(password="x" * 256)
    assert agent.server.bodies == []


async def test_malformed_key_of_the_server_is_a_failed_fetch(agent):
    agent.server.overrides = {"private_key": "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----"}
    with pytest.raises(LocalError, match="cannot encode the keystore"):
        await agent.start()


async def test_keystore_field_without_a_keystore_format_fails_instead_of_rendering_an_empty_file(agent):
    with pytest.raises(TemplateError, match="Keystore"):
        await agent.start(more='"format=pem"')
    assert agent.server.bodies == [{"common_name": "web", "format": "pem"}]


@pytest.mark.parametrize("field", ["Cert", "Key"])
def test_template_with_a_keystore_does_not_share_its_private_key(field):
    template = parse_template(
        f'{{{{ with pkiCert "pki/issue/web" }}}}{{{{ .Keystore }}}}{{{{ .{field} }}}}{{{{ end }}}}'
    )
    assert template.list_certificate_fields() == {"Cert", "Key"}


async def test_pkcs12_password_that_java_rejects_causes_a_warning(agent, log):
    await agent.start(password="MARKEDä")
    assert ("Java 21 and earlier" in log.getvalue()) == (agent.format == "pkcs12_bundle")
    assert "MARKED" not in log.getvalue()
