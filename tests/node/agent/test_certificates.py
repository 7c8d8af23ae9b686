"""`pkiCert` writes the right certificate to each file, before and after a restart."""

import base64
import itertools
import os
import re
from dataclasses import dataclass

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.harness.clients.agents import Application, running_agent

from strongroom_node.agent import schedule
from strongroom_node.agent.config.schema import Wait

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("log")]

PEM_BLOCK = re.compile(r"-----BEGIN ([A-Z ]+)-----([^-]+)-----END \1-----")


@pytest.fixture(autouse=True)
def _write_without_delay(monkeypatch):
    monkeypatch.setattr(schedule, "DEFAULT_WAIT", Wait(0, 0))


class Issuer:
    """A PKI mount, and agents that render its certificates into one directory."""

    def __init__(self, app: Application) -> None:
        self.app, self.mount = app, f"{app.name}/pki"
        app.write(f"sys/mounts/{self.mount}", type="pki")
        app.write(f"{self.mount}/root/generate/internal", common_name="CA", key_type="ec", ttl="100h")
        for role in ("web", "other"):
            app.write(f"{self.mount}/roles/{role}", allow_any_name=True, key_type="ec", ttl="1h")

    def call(self, body: str, name: str = "web", more: str = "", role: str = "web") -> str:
        return f'{{{{ with pkiCert "{self.mount}/issue/{role}" "common_name={name}" {more} }}}}{body}{{{{ end }}}}'

    def write_to(self, name: str, value: str, flags: str = "") -> str:
        return f'{{{{ {value} | writeToFile "{self.app.directory / name}" "" "" "0600" "{flags}" }}}}'

    async def run(self, templates: dict[str, str]) -> None:
        blocks = [self.app.template(name, contents) for name, contents in templates.items()]
        async with running_agent(self.app.configure(self.app.auto_auth(), "exit_after_auth = true", *blocks)) as agent:
            await agent.wait_for(agent.task.done)
            assert await agent.task == 0

    def list_issued(self) -> list[x509.Certificate]:
        serials = self.app.root.call("LIST", f"{self.mount}/certs").data()["keys"]
        pems = (self.app.root.call("GET", f"{self.mount}/cert/{serial}").data()["certificate"] for serial in serials)
        return [x509.load_pem_x509_certificate(pem.encode()) for pem in pems]

    def read_parts(self, name: str) -> list[tuple[str, object]]:
        """Return the label and the public key of each PEM block in a file, which may also be in Base64."""
        text = self.app.read(name).replace("\\n", "\n")
        text = re.sub(r"<([^>]+)>", lambda match: base64.b64decode(match[1]).decode(), text)
        parts = []
        for block in PEM_BLOCK.finditer(text):
            pem = re.sub(r"\n +", "\n", block[0]).encode()
            if block[1] == "CERTIFICATE":
                parts.append(("certificate", x509.load_pem_x509_certificate(pem).public_key()))
            else:
                parts.append(("key", load_pem_private_key(pem, None).public_key()))
        return parts

    def describe(self, *names: str) -> list[str]:
        """Return the kind and the common name of each PEM block in some files."""
        issued = self.list_issued()
        return [
            f"{kind} {each.subject.rfc4514_string()[3:]}"
            for name in names
            for kind, key in self.read_parts(name)
            for each in issued
            if each.public_key() == key
        ]


@pytest.fixture
def issuer(app):
    return Issuer(app)


BOTH = "{{ .Cert }}{{ .Key }}"


async def test_two_certificates_in_one_file_are_both_reused(issuer, app):
    templates = {"out": issuer.call(BOTH) + issuer.call(BOTH, "admin")}
    await issuer.run(templates)
    before = app.read("out")
    assert issuer.describe("out") == ["certificate web", "key web", "certificate admin", "key admin"]
    await issuer.run(templates)
    assert (app.read("out"), len(issuer.list_issued())) == (before, 3)
    assert "PRIVATE" not in app.read(".out.pkicert")


@pytest.mark.parametrize(
    "change", [{"name": "new"}, {"more": '"alt_names=b"'}, {"more": '"ttl=9m"'}, {"role": "other"}]
)
async def test_certificate_is_reissued_once_when_its_request_changes(issuer, app, log, change):
    await issuer.run({"out": issuer.call(BOTH)})
    before = app.read("out")
    for _ in range(2):
        await issuer.run({"out": issuer.call(BOTH, **change)})
    assert app.read("out") != before
    assert len(issuer.list_issued()) == 3
    assert log.getvalue().count("the path, the arguments or the server changed") == 1


@pytest.mark.parametrize(("name", "is_reused"), [("ca", True), ("chain", True), ("key", False)])
@pytest.mark.parametrize("contents", [None, "", "corrupt"])
async def test_missing_or_corrupt_file_is_restored_or_its_certificate_is_reissued(
    issuer, app, name, is_reused, contents
):
    writes = {"key": ".Key", "ca": ".CA", "chain": 'join "" .CAChain'}
    templates = {"out": issuer.call("{{ .Cert }}" + "".join(itertools.starmap(issuer.write_to, writes.items())))}
    await issuer.run(templates)
    before = app.read("out")
    (app.directory / name).unlink() if contents is None else (app.directory / name).write_text(contents)
    await issuer.run(templates)
    assert issuer.describe("out", *writes) == ["certificate web", "key web", "certificate CA", "certificate CA"]
    assert issuer.read_parts("out")[0][1] == issuer.read_parts("key")[0][1]
    assert (app.read("out") == before) == is_reused


async def test_certificate_is_reissued_when_the_template_starts_to_render_the_key(issuer):
    for body in ("{{ .Cert }}", "{{ .Cert }} ", BOTH):
        await issuer.run({"out": issuer.call(body)})
    (_, certificate), (_, key) = issuer.read_parts("out")
    assert (certificate, len(issuer.list_issued())) == (key, 3)


@pytest.mark.parametrize("damage", ["no destination", "no record", "corrupt record", "record of another user"])
async def test_certificate_is_reissued_if_its_destination_is_missing_or_its_pkicert_file_is_missing_or_untrusted(
    issuer, app, monkeypatch, damage
):
    templates = {"out": issuer.call("{{ .Cert }}")}
    await issuer.run(templates)
    before, record = app.read("out"), app.directory / ".out.pkicert"
    if damage == "corrupt record":
        record.write_text("[]")
    elif damage == "record of another user":
        if os.geteuid():
            pytest.skip("only root can give a file away")
        os.chown(record, 1, 1)
    else:
        (record if damage == "no record" else app.directory / "out").unlink()
    for _ in range(2):
        await issuer.run(templates)
    assert app.read("out") != before
    assert len(issuer.list_issued()) == 3


@pytest.mark.parametrize("obstacle", ["directory", "link to a device", "link to itself"])
async def test_certificate_is_rendered_even_if_its_pkicert_file_cannot_be_written(issuer, app, log, obstacle):
    record = app.directory / ".out.pkicert"
    if obstacle == "directory":
        record.mkdir()
    else:
        record.symlink_to(record if obstacle == "link to itself" else os.devnull)
    await issuer.run({"out": issuer.call(BOTH)})
    assert issuer.describe("out") == ["certificate web", "key web"]
    assert "cannot write the pkiCert metadata file" in log.getvalue()


async def test_pkicert_file_is_private_and_replaces_a_symlink_without_following_it(issuer, app):
    record, target = app.directory / ".out.pkicert", app.directory / "target"
    target.write_text("untouched")
    record.symlink_to(target)
    await issuer.run({"out": issuer.call(BOTH)})
    assert (record.lstat().st_mode, target.read_text()) == (0o100600, "untouched")


async def test_separate_certificate_and_key_templates_share_a_key_pair_and_combined_templates_do_not(issuer, app, log):
    bodies = {"cert": "{{ .Cert }}", "key": "{{ .Key }}", "a": BOTH, "b": BOTH}
    for _ in range(2):
        await issuer.run({name: issuer.call(body) for name, body in bodies.items()})
        certificate, key, first, second = (issuer.read_parts(name)[0][1] for name in bodies)
        assert certificate == key != first != second
        assert len(issuer.list_issued()) == 4
    assert "matches no certificate" not in log.getvalue()


async def test_reissuing_one_certificate_does_not_reissue_another(issuer, app):
    templates = {
        "web.crt": issuer.call("{{ .Cert }}"),
        "web.key": issuer.call("{{ .Key }}"),
        "admin.crt": issuer.call("{{ .Cert }}", "admin"),
        "admin.key": issuer.call("<{{ base64Encode .Key }}>", "admin"),
    }
    await issuer.run(templates)
    before = app.read("web.crt")
    await issuer.run(templates)
    web_certificate, web_key, admin_certificate, admin_key = (issuer.read_parts(name)[0][1] for name in templates)
    assert (app.read("web.crt"), web_certificate, admin_certificate) == (before, web_key, admin_key)


async def test_key_without_a_matching_certificate_causes_a_warning(issuer, log):
    await issuer.run({"cert": issuer.call("{{ .Cert }}", more='"ttl=9m"'), "key": issuer.call("{{ .Key }}")})
    assert re.search("pkiCert matches no certificate.*writeToFile", log.getvalue())


@dataclass(frozen=True)
class Output:
    """One value that a template prints, or writes to a file of its own."""

    name: str
    field: str
    encoding: str
    target: str

    def render(self, issuer: Issuer, file: str) -> str:
        value = self.encoding % {"Cert": ".Cert", "Key": ".Data.Key", "CA": ".CA", "CAChain": '(join "" .CAChain)'}[self.field]  # fmt: skip
        body = f"{{{{ {value} }}}}" if self.target == "destination" else issuer.write_to(file, value, self.target)
        return issuer.call(body, self.name)

    def describe(self) -> str:
        return {"Cert": f"certificate {self.name}", "Key": f"key {self.name}"}.get(self.field, "certificate CA")


OUTPUTS = st.builds(
    Output,
    name=st.sampled_from(["web", "admin"]),
    field=st.sampled_from(["Cert", "Key", "CA", "CAChain"]),
    encoding=st.sampled_from(["%s", "toJSON %s", "indent 2 %s", 'printf "<%%s>" (base64Encode %s)']),
    target=st.sampled_from(["destination", "newline"]),
)


@settings(max_examples=12, deadline=None, suppress_health_check=list(HealthCheck))
@given(plan=st.lists(st.lists(OUTPUTS, min_size=1, max_size=5), min_size=1, max_size=3), data=st.data())
async def test_restart_never_empties_a_file_or_renders_a_certificate_to_the_wrong_file(
    dev_server, tmp_path_factory, plan, data
):
    issuer = Issuer(app := Application(dev_server.address, dev_server.token, tmp_path_factory.mktemp("agent")))
    templates, expected = {}, {}
    for number, outputs in enumerate(plan):
        destination = f"out{number}"
        templates[destination] = "".join(each.render(issuer, f"{destination}-{i}") for i, each in enumerate(outputs))
        for i, each in enumerate(outputs):
            file = destination if each.target == "destination" else f"{destination}-{i}"
            expected.setdefault(file, []).append(each.describe())
    await issuer.run(templates)
    before = {file: app.read(file) for file in expected}
    lost = data.draw(st.sets(st.sampled_from([*expected, *(f".{name}.pkicert" for name in templates)]), max_size=2))
    for file in lost:
        (app.directory / file).unlink(missing_ok=True)
    await issuer.run(templates)
    assert issuer.describe(*expected) == [part for parts in expected.values() for part in parts]
    if not lost and not any(each.field == "Key" and "base64" in each.encoding for each in itertools.chain(*plan)):
        assert {file: app.read(file) for file in expected} == before
