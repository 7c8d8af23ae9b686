"""The example of each secrets engine returns a credential, key or certificate that works."""

import base64
import json
import re
import time
from urllib.parse import parse_qs, urlsplit

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.twofactor.totp import TOTP
from joserfc import jwt
from joserfc.jwk import KeySet
from pkcs11 import Attribute, ObjectClass
from support.fakes import rabbitmq
from support.fakes.nomad import FakeNomad
from support.fakes.vault import TLSServer, running_fake
from support.harness.manual import PROJECT, Step, find_step, read_printed_field, read_steps, run_on_dev_server
from support.servers.conda import find_program
from support.servers.databases import mongodb
from support.servers.debian import package
from support.servers.hsms import running_hsm
from support.servers.moto import running_moto
from support.servers.softhsm import PIN

from strongroom_client.common.aws_signature import AWSKeys

pytestmark = [pytest.mark.slow, pytest.mark.real_exec]

PAGES = PROJECT / "docs/reference/engines"
CARD_NUMBER = "4111 1111 1111 1111"
LOG_IN_ANN = Step("""
echo 'path "identity/oidc/token/*" { capabilities = ["read"] }' | strongroom policy write ci -
strongroom auth enable userpass
strongroom write auth/userpass/users/ann password=correct-horse token_policies=ci
ann=$(strongroom login -token-only -method=userpass username=ann password=correct-horse)
entity=$(strongroom token lookup -format=json "$ann" | jq -r .data.entity_id)
strongroom write "identity/entity/id/$entity" name=ann metadata=team=shop
""")


@pytest.fixture(scope="module")
def _softhsm_package():
    """Download the package before the test goes offline."""
    package("softhsm2")


@pytest.fixture(scope="module")
def _mongodb_package():
    find_program("mongodb", "mongod")


def test_aws_user_has_the_roles_policy_and_a_key_that_signs(tmp_path):
    (example,) = read_steps(PAGES / "aws.md")
    statement = {"Effect": "Allow", "Action": "iam:GetUser", "Resource": "*"}
    (tmp_path / "s3.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    with running_moto() as moto:
        keys = moto.make_administrator("strongroom")
        moto.require_signatures()
        example = example.substitute({"AKIA...": keys.access_key, "...": keys.secret_key})
        environment = {"AWS_ENDPOINT_URL": moto.address}
        (output,) = run_on_dev_server([example.expect("... lease_duration 1h ...")], tmp_path, environment)
        issued = AWSKeys(read_printed_field(output, "access_key"), read_printed_field(output, "secret_key"))
        assert moto.call("iam", "GetUser", issued).findtext(".//{*}UserName").startswith("vault-token-s3-")


def test_identity_token_verifies_and_has_the_templates_claim(tmp_path):
    page = PAGES / "identity-oidc.md"
    steps = [
        *(LOG_IN_ANN, find_step(page, "oidc/role/ci"), Step("VAULT_TOKEN=$ann\n"), find_step(page, "oidc/token/ci")),
        Step('curl -fsS "$VAULT_ADDR/v1/identity/oidc/.well-known/keys"\n'),
    ]
    *_, output, keys = run_on_dev_server(steps, tmp_path)
    claims = jwt.decode(read_printed_field(output, "token"), KeySet.import_key_set(json.loads(keys)), ["ES256"]).claims
    assert (claims["team"], claims["exp"] - claims["iat"]) == ("shop", 600)


def test_oidc_provider_logs_a_user_in_to_the_client(tmp_path):
    log_in = Step(
        """
id=$(strongroom read -field=client_id identity/oidc/client/wiki)
secret=$(strongroom read -field=client_secret identity/oidc/client/wiki)
issuer=$VAULT_ADDR/v1/identity/oidc/provider/home
redirect=redirect_uri=https://wiki.example/callback
code=$(curl -fsS -H "X-Vault-Token: $ann" \\
    "$issuer/authorize?client_id=$id&$redirect&response_type=code&scope=openid+profile&state=s&nonce=n" | jq -r .code)
token=$(curl -fsS -u "$id:$secret" -d "grant_type=authorization_code&code=$code&$redirect" "$issuer/token" |
    jq -r .access_token)
curl -fsS -H "Authorization: Bearer $token" "$issuer/userinfo" | jq -r .username
""",
        "ann",
    )
    run_on_dev_server([LOG_IN_ANN, find_step(PAGES / "identity-oidc.md", "oidc/client/wiki"), log_in], tmp_path)


@pytest.mark.interop
@pytest.mark.usefixtures("_mongodb_package")
def test_mongodb_user_reads_the_database_and_the_root_password_is_rotated(tmp_path):
    (example,) = read_steps(PAGES / "database-mongodb.md")
    with mongodb.running_mongodb() as server:
        connection = server.create_connection("strongroom")
        (tmp_path / "mongodb-password").write_text(connection["password"])
        (tmp_path / "mongodb-ca.pem").write_text(connection["tls_ca"])
        example = example.substitute({"db1.example.com,db2.example.com": f"127.0.0.1:{server.port}", "rs0": "test"})
        (output,) = run_on_dev_server([example], tmp_path)
        assert server.can_read(read_printed_field(output, "username"), read_printed_field(output, "password"))
        with pytest.raises(mongodb.OperationFailure, match="Authentication failed"):
            server.call("admin", {"ping": 1}, ("strongroom", connection["password"], "admin"))


def test_nomad_token_has_the_roles_policy(tmp_path):
    (example,) = read_steps(PAGES / "nomad.md")
    ca = trustme.CA()
    ca.cert_pem.write_to_path(tmp_path / "nomad-ca.pem")
    (tmp_path / "nomad-token").write_text("management")
    agent = FakeNomad(tokens={"first": {"AccessorID": "first", "SecretID": "management", "Type": "management"}})
    with running_fake(TLSServer, agent, ca=ca):
        example = example.substitute({"https://127.0.0.1:4646": agent.address}).expect("... lease_duration 1h ...")
        (output,) = run_on_dev_server([example], tmp_path)
    token = agent.tokens[read_printed_field(output, "accessor_id")]
    assert (token["SecretID"], token["Policies"]) == (read_printed_field(output, "secret_id"), ["readers"])


def test_rabbitmq_user_has_the_roles_permissions_until_its_lease_is_revoked(tmp_path):
    (example,) = read_steps(PAGES / "rabbitmq.md")
    leases = find_step(PROJECT / "docs/concepts/tokens-and-leases.md", "lease renew")
    leases = leases.substitute({"LEASE_ID": '"$lease"', "database/creds/app": "rabbitmq/creds/orders"})
    with rabbitmq.running_rabbitmq() as broker:
        account = {"username=strongroom": f"username={rabbitmq.ADMIN}", "...": rabbitmq.PASSWORD}
        example = example.substitute({"https://rabbitmq.example.com:15671": broker.address, **account})
        (output,) = run_on_dev_server([example], tmp_path)
        user = broker.users.pop(read_printed_field(output, "username"))
        assert user["password"] == read_printed_field(output, "password")
        assert user["permissions"] == {"/": {"configure": "", "write": "^orders$", "read": "^orders$"}}

        second_lease = Step("lease=$(strongroom read -format=json rabbitmq/creds/orders | jq -r .lease_id)\n")
        await_revocation = Step("while strongroom list sys/leases/lookup/rabbitmq/creds/orders; do sleep 0.2; done\n")
        steps = [example, second_lease, leases.expect("... lease_duration 1h ..."), await_revocation]
        run_on_dev_server(steps, tmp_path)
        assert not broker.users


def test_totp_validates_an_apps_code_and_generates_codes_for_an_imported_key(tmp_path):
    generate, validate, import_key = read_steps(PAGES / "totp.md")
    secret = b"a 20-byte shared key"
    scan_qr_code = Step("""
strongroom write totp/keys/app url="$(awk '$1 == "url" { print $2 }' transcript.log)"
code=$(strongroom read -field=code totp/code/app)
""")
    validate = validate.substitute({"123456": '"$code"'}).expect("... valid true")
    started = int(time.time())
    steps = [generate, scan_qr_code, validate, import_key.substitute({"…": base64.b32encode(secret).decode()})]
    generated, *_, output = run_on_dev_server(steps, tmp_path)
    assert parse_qs(urlsplit(read_printed_field(generated, "url")).query)["issuer"] == ["Example"]
    generator = TOTP(secret, 6, hashes.SHA1(), 30)
    codes = {generator.generate(second).decode() for second in range(started, int(time.time()) + 1)}
    assert read_printed_field(output, "code") in codes


def test_transit_value_of_any_length_decrypts_to_itself(tmp_path):
    example = find_step(PAGES / "transit.md", CARD_NUMBER)
    values = [CARD_NUMBER, "x" * 58, "A value of many lines. " * 200]
    disable = Step("strongroom secrets disable transit\n")
    steps = [step for value in values for step in (example.substitute({CARD_NUMBER: value}), disable)]
    outputs = run_on_dev_server(steps, tmp_path)
    assert [output.rpartition("\n")[2] for output in outputs[::2]] == values


def test_transit_batch_is_rewrapped_and_a_data_key_decrypts_to_itself(tmp_path):
    setup = find_step(PAGES / "transit.md", CARD_NUMBER)
    batch, data_key = (find_step(PAGES / "transit.md", fragment) for fragment in ("batch_input", "datakey"))
    decrypt = Step(
        "for text in $(grep -o 'vault:v2:[^\"]*' transcript.log); do\n"
        "  strongroom write -field=plaintext transit/decrypt/orders ciphertext=$text; echo\ndone\n"
    )
    *_, printed_key, plaintexts = run_on_dev_server([setup, batch, data_key, decrypt], tmp_path)
    assert plaintexts.split() == ["YW5u", "Ym9i", json.loads(printed_key)["plaintext"]]


@pytest.mark.usefixtures("_softhsm_package")
def test_ssh_and_pki_use_the_keys_in_an_hsm(tmp_path, monkeypatch):
    (register,) = read_steps(PROJECT / "docs/reference/external-keys.md")
    (tmp_path / "pin.txt").write_text(f"{PIN}\n")
    with running_hsm("softhsm", tmp_path, monkeypatch) as hsm:
        for label in ("ssh-ca", "ca"):
            hsm.create_key(label, "p256")
        (tmp_path / "hsm.hcl").write_text(f'pkcs11_libraries {{ vendor = "{hsm.softhsm.library}" }}\n')
        steps = [
            Step("strongroom secrets enable ssh\nstrongroom secrets enable pki\n"),
            register.substitute({"token_label=ca": "token_label=seal"}),
            Step("strongroom write sys/external-keys/configs/hsm/keys/ca label=ca\n"),
            find_step(PAGES / "pki.md", "generate/kms"),
            Step("strongroom read -field=public_key ssh/issuer/next\n"),
        ]
        *_, output, ssh_key = run_on_dev_server(steps, tmp_path, configuration=tmp_path / "hsm.hcl")
        pem = re.search(r"(?s)-----BEGIN.*END CERTIFICATE REQUEST-----", output)[0]
        csr = x509.load_pem_x509_csr(pem.encode())
        assert csr.is_signature_valid
        for label, key in {
            "ca": csr.public_key(),
            "ssh-ca": serialization.load_ssh_public_key(ssh_key.strip().encode()),
        }.items():
            point = key.public_bytes(serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint)
            with hsm.softhsm.open() as session:
                assert session.get_key(ObjectClass.PUBLIC_KEY, label=label)[Attribute.EC_POINT].endswith(point)
