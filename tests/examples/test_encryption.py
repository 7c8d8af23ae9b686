"""The recipes of "Encrypt data" that need no web server, with the real programs."""

import json
import os
import shutil
from base64 import b64decode

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from support.harness.manual import PROJECT, Step, executed_blocks, find_step, run_on_dev_server
from support.servers.conda import find_program
from support.servers.databases.application_database import running_application_database
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.postgres import running_postgres

from strongroom_client import BlockingClient, token

PAGE = PROJECT / "docs/developers/encryption.md"

pytestmark = [pytest.mark.slow, pytest.mark.real_exec]


def run_python(policy, *steps, output):
    """Return a step that runs Python examples with a token that has the policy."""
    executed_blocks.update(step.source for step in steps)
    code = "".join(step.commands for step in steps)
    return Step(
        f"VAULT_TOKEN=$(strongroom token create -field=token -policy={policy}) python <<'END'\n{code}END\n", output
    )


@pytest.fixture
def programs():
    return {"PATH": f"{find_program('encryption', 'age').parent}{os.pathsep}{os.environ['PATH']}"}


def test_first_examples_print_their_values_with_the_policy_of_each_mode(tmp_path):
    set_up, first, export, cache, many = (
        find_step(PAGE, fragment)
        for fragment in ("secrets enable", "BlockingClient", "exportable=true", "cache_seconds", "encrypt_many")
    )
    output = "b'ann@example.com' vault:v1:... b'ann@example.com' b'bob@example.com'"
    cached_first = first.substitute({"transit = vault.transit()\n": cache.commands})
    steps = [set_up, run_python("clinic", first, many, output=output), export]
    steps += [run_python("clinic-cache", cached_first, cache, many, output=output)]
    steps += [Step("strongroom policy review transit/export/\n", "... clinic-cache ...")]
    _, server_output, _, cache_output, _ = run_on_dev_server(steps, tmp_path)
    assert server_output == cache_output


def test_node_reads_and_writes_the_format(tmp_path):
    if not shutil.which("node"):
        pytest.skip("NOT TESTED: the page needs node")
    check = """
import { decrypt, encrypt } from "./transit.mjs";
const { keys } = JSON.parse(process.env.EXPORT).data;
const column = Buffer.from("column");
console.log(await encrypt(keys, await decrypt(keys, process.env.TEXT, column), column));
"""
    (tmp_path / "format.mjs").write_text(check)
    script = """
strongroom secrets enable transit
strongroom write transit/keys/k exportable=true
export TEXT=$(strongroom write -field=ciphertext transit/encrypt/k plaintext=YW5u associated_data=Y29sdW1u)
strongroom write -f transit/keys/k/rotate
EXPORT=$(strongroom read -format=json transit/export/encryption-key/k) node format.mjs | tee text
strongroom write -field=plaintext transit/decrypt/k ciphertext=@text associated_data=Y29sdW1u
"""
    run_on_dev_server([find_step(PAGE, "transit.mjs"), Step(script, "... vault:v2:... YW5u")], tmp_path)


def test_jwts_verify_with_pyjwt_after_a_rotation(dev_server):
    example = find_step(PAGE, "sign_jwt").substitute({"transit/": "jwts/"})
    key_types = {"ES256": "ecdsa-p256", "EdDSA": "ed25519", "RS256": "rsa-2048", "PS256": "rsa-2048"}
    with BlockingClient(dev_server.address, login=token(dev_server.token)) as vault:
        vault.request("PUT", "sys/mounts/jwts", {"type": "transit"})
        names = {"vault": vault}
        exec(example.commands, names)
        assert names["OPTIONS"].keys() == key_types.keys()
        for algorithm, key_type in key_types.items():
            vault.write(f"jwts/keys/{algorithm}", {"type": key_type})
            vault.write(f"jwts/keys/{algorithm}/rotate")
            signed = names["sign_jwt"](algorithm, algorithm, {"sub": "ann"})
            public_key = vault.read(f"jwts/keys/{algorithm}")["keys"][jwt.get_unverified_header(signed)["kid"]][
                "public_key"
            ]
            if algorithm == "EdDSA":
                public_key = Ed25519PublicKey.from_public_bytes(b64decode(public_key))
            assert jwt.decode(signed, jwt.Key.load(public_key, algorithm), [algorithm]) == {"sub": "ann"}
    executed_blocks.add(example.source)


@pytest.mark.interop
def test_age_restores_a_dump_and_a_directory(tmp_path, programs):
    if not shutil.which("pg_dump"):
        pytest.skip("NOT TESTED: the page needs pg_dump")
    (tmp_path / "uploads").mkdir()
    (tmp_path / "uploads/scan").write_text("an x-ray")
    generate, back_up, restore = (find_step(PAGE, fragment) for fragment in ("age-keygen", "age -R", "age -d"))
    fill = Step("""psql -d app -c 'CREATE DATABASE clinic'\npsql -d clinic -c "CREATE TABLE a AS SELECT 'MARKED'"\n""")
    generate_again = Step(f"{generate.commands.splitlines()[0]} || true\n", "... check-and-set ...")
    without_token = back_up.substitute({"set -o": "token=$VAULT_TOKEN; unset VAULT_TOKEN; set -o"})
    untar = restore.substitute({"clinic.sql.age > clinic.sql": "uploads.tar.age | tar -xO"}).expect("an x-ray")
    steps = [fill, generate, generate_again, without_token, Step("export VAULT_TOKEN=$token\n"), restore, untar]
    with running_postgres() as postgres:
        login = {"PGHOST": "127.0.0.1", "PGPORT": str(postgres.port), "PGUSER": ADMIN, "PGPASSWORD": ADMIN_PASSWORD}
        outputs = run_on_dev_server(steps, tmp_path, programs | login)
    assert "MARKED" in (tmp_path / "clinic.sql").read_text()
    assert b"MARKED" not in (tmp_path / "clinic.sql.age").read_bytes()
    assert "AGE-SECRET-KEY" not in "".join(outputs)


@pytest.mark.interop
def test_sops_decrypts_a_file_only_at_the_allowed_server(tmp_path, programs, dev_server):
    (tmp_path / "settings.yaml").write_text("password: s3cret\n")
    changed_file = Step(
        f'sed "s#$VAULT_ADDR#{dev_server.address}#" settings.enc.yaml > other.yaml\nsops decrypt other.yaml || true\n',
        "... Allowlist does not allow ...",
    )
    steps = [Step("strongroom secrets enable transit\n"), find_step(PAGE, "sops").expect("... password: s3cret")]
    run_on_dev_server([*steps, changed_file], tmp_path, programs)
    assert "s3cret" not in (tmp_path / "settings.enc.yaml").read_text()


def test_django_connects_with_each_user_that_the_agent_renders(tmp_path):
    (tmp_path / "agent.hcl").write_text("""
auto_auth {
  method "token_file" { config = { token_file_path = "token" } }
}
template {
  source      = "pg_service.conf.ctmpl"
  destination = "pg_service.conf"
}
""")
    program = """
printf %s "$VAULT_TOKEN" > token
PGSERVICEFILE=$PWD/pg_service.conf python <<'END'
import subprocess
import django
from django.conf import settings
from django.db import connection

database = {"ENGINE": "django.db.backends.postgresql", "NAME": "app", "OPTIONS": {"service": "clinic"}}
settings.configure(DATABASES={"default": database})
django.setup()
for _ in range(2):
    subprocess.run(["strongroom", "agent", "-config=agent.hcl", "-exit-after-auth"], check=True, capture_output=True)
    with connection.cursor() as cursor:
        cursor.execute("SELECT current_user")
        print(*cursor.fetchone())
    connection.close()
END
"""
    steps = [Step("strongroom secrets enable database\n")]

    def post(path, fields):
        steps.append(Step(f"strongroom write {path} - <<'END'\n{json.dumps(fields)}\nEND\n"))

    with running_application_database() as database:
        database.connect(post, "database", "clinic", "manager")
        steps += [find_step(PAGE, "pg_service"), Step(program, "v-... v-...")]
        address = {"PGHOST": "127.0.0.1", "PGPORT": str(database.server.port)}
        *_, users = run_on_dev_server(steps, tmp_path, address)
    assert len(set(users.split())) == 2
