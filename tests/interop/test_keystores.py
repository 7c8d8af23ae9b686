"""Java's `keytool` and OpenSSL use the keystores of the PKI engine and of the agent."""

import base64
import json
import re
import shutil
import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from support.harness.clients.agents import Application, agent_process
from support.harness.polling import wait_for
from support.samples.csrs import build_csr
from support.samples.keystores import PASSWORD_FIELDS, open_keystore
from support.servers.conda import find_program
from support.servers.server import BINARY, clean_environment, running_dev

pytestmark = pytest.mark.interop

PASSWORD = "MARKED secret"
KEYSTORE_MODULE = "strongroom_node.sdk.crypto.keystores"

each_format = pytest.mark.parametrize("output_format", PASSWORD_FIELDS)


def create_app(server, directory):
    app = Application(server.address, server.token, directory)
    app.write(f"sys/mounts/{app.name}/pki", type="pki")
    app.write(f"{app.name}/pki/root/generate/internal", common_name="CA", key_type="ec", ttl="100h")
    app.write(f"{app.name}/pki/roles/web", allow_any_name=True, key_type="any", ttl="1h")
    return app


@pytest.fixture
def app(dev_server, tmp_path):
    return create_app(dev_server, tmp_path)


def save_keystore(app, output_format, action="issue", password=PASSWORD, **fields):
    fields = {"common_name": "web", "format": output_format, PASSWORD_FIELDS[output_format]: password, **fields}
    data = app.write(f"{app.name}/pki/{action}/web", **fields)
    path = app.directory / "keystore"
    path.write_bytes(base64.b64decode(data["certificate"]))
    return path, data


def run(*command):
    return subprocess.run(command, capture_output=True, text=True, env={"LC_ALL": "C.UTF-8"}, timeout=60, check=False)


def run_keytool(path, *arguments, password=PASSWORD):
    keytool = shutil.which("keytool") or find_program("java", "keytool")
    result = run(keytool, *arguments, "-keystore", path, "-storepass", password)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def sign_with_keytool(path, alias="1", password=PASSWORD):
    """Have `keytool` sign a CSR with the keystore's key, and return its public key."""
    csr = x509.load_pem_x509_csr(run_keytool(path, "-certreq", "-alias", alias, password=password).encode())
    assert csr.is_signature_valid
    return csr.public_key()


def load_public_key(private_key_pem):
    return load_pem_private_key(private_key_pem.encode(), None).public_key()


@each_format
@pytest.mark.parametrize("key_type", ["rsa", "ec", "ed25519"])
def test_keytool_signs_with_the_issued_key(app, output_format, key_type):
    path, data = save_keystore(app, output_format, key_type=key_type)
    assert sign_with_keytool(path) == load_public_key(data["private_key"])
    assert "Certificate chain length: 2" in run_keytool(path, "-list", "-v")


@pytest.mark.parametrize(("alias", "password"), [("Server", PASSWORD), ("İÜΣ 🔑", "pässwörd 🔑")])
def test_keytool_finds_a_jks_key_by_its_alias(app, alias, password):
    path, data = save_keystore(app, "jks_bundle", password=password, key_type="ec", jks_private_key_alias=alias)
    assert sign_with_keytool(path, alias, password) == load_public_key(data["private_key"])


@each_format
def test_keytool_lists_a_signed_certificate_and_its_ca_as_trusted(app, output_format):
    path, _ = save_keystore(app, output_format, "sign", csr=build_csr("web"))
    listing = run_keytool(path, "-list")
    assert f"Keystore type: {output_format.removesuffix('_bundle').upper()}" in listing
    assert sorted(re.findall(r"^(\w+), .*trustedCertEntry", listing, re.MULTILINE)) == ["1", "2"]


@pytest.mark.parametrize("encoder", ["modern2023", "modern2026"])
@pytest.mark.parametrize(("key_type", "password"), [("rsa", PASSWORD), ("ec", "pässwörd 🔑"), ("ec", "🔑" * 255)])
def test_openssl_verifies_the_password_and_extracts_the_key(app, encoder, key_type, password):
    openssl = find_program("openssl", "openssl") if encoder == "modern2026" else shutil.which("openssl")
    path, data = save_keystore(app, "pkcs12_bundle", password=password, key_type=key_type, pkcs12_encoder=encoder)
    command = (openssl, "pkcs12", "-in", path, "-nodes", "-passin")
    assert load_public_key(run(*command, f"pass:{password}").stdout) == load_public_key(data["private_key"])
    assert "Mac verify error" in run(*command, f"pass:{password[:-1]}").stderr


@each_format
def test_cli_prints_a_keystore_that_the_audit_log_hides(tmp_path, output_format):
    log_path = tmp_path / "audit.log"
    password_field = PASSWORD_FIELDS[output_format]
    (tmp_path / "server.hcl").write_text(f"audit_file_dirs = [{json.dumps(str(tmp_path))}]\n")
    with running_dev(configuration=tmp_path / "server.hcl") as server:
        app = create_app(server, tmp_path)
        app.write("sys/audit/file", type="file", options={"file_path": str(log_path)})
        fields = ["common_name=web", "key_type=ec", f"format={output_format}", f"{password_field}={PASSWORD}"]
        encoded = subprocess.check_output(
            [BINARY, "write", "-field=certificate", f"{app.name}/pki/issue/web", *fields],
            env=clean_environment(tmp_path, {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}),
        )
        wait_for(lambda: '"private_key"' in log_path.read_text())
    assert open_keystore(output_format, base64.b64decode(encoded, validate=True), PASSWORD).key
    assert f'"{password_field}":"hmac-sha256:' in log_path.read_text()
    assert not any(secret in log_path.read_bytes() for secret in (PASSWORD.encode(), encoded))


def configure_agent(app, output_format):
    arguments = f'"common_name=web" "key_type=ec" "format={output_format}"'
    if output_format in PASSWORD_FIELDS:
        arguments += f' "{PASSWORD_FIELDS[output_format]}={PASSWORD}"'
    field = "Cert" if output_format == "pem" else "Keystore"
    contents = f'{{{{ with pkiCert "{app.name}/pki/issue/web" {arguments} }}}}{{{{ .{field} }}}}{{{{ end }}}}\n'
    return app.configure(app.auto_auth(), "exit_after_auth = true", app.template("keystore", contents))


def run_agent_once(app, output_format, **environment):
    with agent_process(configure_agent(app, output_format), **environment) as agent:
        assert agent.wait() == 0, agent.log
    assert "MARKED" not in agent.log
    return agent.log


@each_format
def test_agent_keeps_its_keystore_across_a_restart(app, output_format):
    path = app.directory / "keystore"
    run_agent_once(app, output_format)
    before = path.read_bytes()
    run_agent_once(app, output_format)
    assert path.read_bytes() == before
    assert sign_with_keytool(path)


@pytest.mark.real_exec
def test_server_and_agent_import_the_keystore_module_only_on_use(tmp_path):
    with running_dev(environment={"PYTHONVERBOSE": "1"}) as server:
        app = create_app(server, tmp_path)
        for _ in range(2):  # the second run reuses the certificate
            assert KEYSTORE_MODULE not in run_agent_once(app, "pem", PYTHONVERBOSE="1")
        assert KEYSTORE_MODULE in run_agent_once(app, "jks_bundle", PYTHONVERBOSE="1")
        assert KEYSTORE_MODULE not in server.log
        save_keystore(app, "jks_bundle", key_type="ec")
        assert KEYSTORE_MODULE in server.log
