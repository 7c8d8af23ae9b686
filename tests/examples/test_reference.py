"""The examples of the other reference pages, and of the tools for secrets, have the effect that their pages promise."""

import asyncio
import textwrap

import pytest
from support.fakes.openid import running_provider
from support.fakes.plugin import install_fake_plugin
from support.harness.manual import PROJECT, Step, find_step, read_blocks, read_steps, run_on_dev_server, run_steps
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.webhook_receiver import WebhookReceiver

pytestmark = [pytest.mark.slow, pytest.mark.real_exec]

PAGES = PROJECT / "docs/reference"
OPERATIONS = PROJECT / "docs/operations"
INSTALL_APP = Step("""printf '#!/bin/sh\\nenv > app.env\\n' > app\nchmod +x app\n""")


def create_database_role(postgres, name: str) -> Step:
    return Step(f"""
strongroom secrets enable database
strongroom write database/config/shop plugin_name=postgresql-database-plugin allowed_roles={name} \\
    connection_url='postgresql://{ADMIN}:{ADMIN_PASSWORD}@127.0.0.1:{postgres.port}/postgres?sslmode=disable'
strongroom write database/roles/{name} db_name=shop creation_statements='CREATE ROLE "{{{{name}}}}" LOGIN'
""")


def test_kv_secret_is_readable_in_a_new_mount_and_after_an_upgrade(tmp_path):
    create, upgrade = read_steps(PAGES / "engines/kv.md")
    disable = Step("strongroom secrets disable secret\n")
    create_version_1 = Step("strongroom secrets enable -path=secret kv\nstrongroom write secret/db password=old\n")
    read = Step("until strongroom kv get secret/db; do sleep 0.2; done\n", "... version 1 ... password old")
    steps = [disable, create.expect("... password s3cret user app"), disable, create_version_1, upgrade, read]
    run_on_dev_server(steps, tmp_path)


def test_pki_describes_its_api_offers_acme_and_signs_for_listeners(tmp_path):
    page = PAGES / "engines/pki.md"
    create_ca = Step("""
strongroom secrets enable pki
strongroom write pki/root/generate/internal common_name=Root key_type=ec ttl=750h
strongroom write pki/roles/web allowed_domains=example.com allow_subdomains=true
""")
    describe = find_step(PAGES / "api/README.md", "path-help").expect("... allowed_domains ... /pki/roles/{name} ...")
    check_acme = Step(
        """
curl -fsS "$VAULT_ADDR/v1/pki/roles/web/acme/directory" | jq .meta.externalAccountRequired
curl -fsSI "$VAULT_ADDR/v1/pki/roles/web/acme/new-nonce" | grep -ciE '^(link|replay-nonce):'
""",
        "true 2",
    )
    sign = Step(
        """
openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=vault.example.com \\
    -addext subjectAltName=DNS:vault.example.com,DNS:one.example.com -out node.csr 2> /dev/null
VAULT_TOKEN=$(strongroom token create -policy=listener -field=token) \\
    strongroom write -field=certificate pki/sign/node csr=@node.csr |
    openssl x509 -noout -ext subjectAltName | grep -o 'DNS:[a-z.]*' | sort
""",
        "DNS:one.example.com DNS:vault.example.com",
    )
    acme = find_step(page, "new-eab").expect("... key_type hs ...")
    run_on_dev_server([create_ca, describe, acme, check_acme, find_step(page, "pki/roles/node"), sign], tmp_path)


def test_pki_keystore_opens_with_the_default_password(tmp_path):
    create_ca = Step("""
strongroom secrets enable pki
strongroom write pki/root/generate/internal common_name=Root key_type=ec ttl=750h
strongroom write pki/roles/web allowed_domains=example.com allow_subdomains=true key_type=ec ttl=1h
""")
    count_blocks = Step("openssl pkcs12 -in app.p12 -passin pass:changeit -nodes | grep -c BEGIN\n", "3")
    run_on_dev_server([create_ca, find_step(PAGES / "engines/pki.md", "pkcs12_bundle"), count_blocks], tmp_path)


def test_quotas_reject_a_burst_of_logins_and_of_reads(tmp_path):
    prepare = Step("""
strongroom auth enable approle
strongroom write auth/approle/role/ci bind_secret_id=false token_bound_cidrs=127.0.0.1/32 token_type=batch
strongroom write auth/approle/role/ci/role-id role_id=ci
strongroom kv put secret/app password=s3cret
send_burst() { curl -s -o 'response-#1' -w '%{http_code}\\n' "${@:2}" "$VAULT_ADDR/v1/$1?n=[1-200]" | sort -u; }
""")
    log_in = Step("""send_burst auth/approle/login -d '{"role_id": "ci"}'\n""", "200 429")
    read = Step("""send_burst secret/data/app -H "X-Vault-Token: $VAULT_TOKEN"\n""", "200 429")
    quotas = [find_step(PAGES / "limits.md", f"rate-limit/{name}") for name in ("ci", "apps")]
    run_on_dev_server([prepare, *quotas, log_in, read], tmp_path)


async def test_change_reaches_a_watch_and_a_subscription_and_a_test_event_reaches_a_webhook(tmp_path):
    change = Step("""
strongroom kv put secret/team/db password=first
while :; do strongroom kv put secret/other password=next; strongroom kv put secret/team/db password=next; done > /dev/null &
""")
    watch = find_step(PAGES / "watch.md", "sys/watch").match_only('{"changed":{"secret/data/team/db":', '"refused":{}}')
    subscribe = find_step(PAGES / "events.md", "subscribe").substitute({"jq -c": "head -1 | jq -c"})
    async with WebhookReceiver() as receiver:
        (tmp_path / "url.txt").write_text(f"{receiver.url}\n")
        # The subscription ends with a broken pipe after its first event.
        subscribe = subscribe.substitute({"strongroom": "(strongroom", "*' |": "*' 2> /dev/null || true) |"})
        steps = [*read_steps(PAGES / "webhooks.md"), change, watch, subscribe]
        await asyncio.to_thread(run_on_dev_server, steps, tmp_path)
        assert [list(request.json) for request in receiver.requests] == [["text"]]


def test_scim_token_creates_a_user_and_its_role_issues_no_second_token(tmp_path):
    check = Step(
        """
curl -fsS -H "Authorization: Bearer $(jq -r .auth.client_token token.json)" "$VAULT_ADDR/v1/identity/scim/v2/Users" \\
    -d '{"schemas": ["urn:ietf:params:scim:schemas:core:2.0:User"], "userName": "ann", "externalId": "00u1"}' | jq -r .userName
strongroom token create -role=scim-okta -entity-alias=scim-okta -policy=scim > /dev/null 2>&1 || echo rejected
""",
        "ann rejected",
    )
    steps = [Step("strongroom auth enable oidc\n"), *read_steps(PAGES / "scim.md", "Set up"), check]
    run_on_dev_server(steps, tmp_path)


def test_generated_agent_configuration_and_the_proxy_deliver_a_secret(tmp_path):
    prepare = Step("""
strongroom kv put secret/app password=s3cret
strongroom kv put secret/app/db password=n3w
printf %s "$VAULT_TOKEN" | tee token > ~/.vault-token
""")
    (agent,) = read_steps(PAGES / "agent.md")
    proxy_page = PAGES / "proxy.md"
    configuration = read_blocks(proxy_page)[0].text.replace("https://vault.example.com:8200", "$VAULT_ADDR")
    configure = Step(f"cat > proxy.hcl <<END\n{configuration.replace('/run/app', '$PWD')}END\nunset VAULT_TOKEN\n")
    in_background = "=proxy.hcl > proxy.log 2>&1 &\nrm ~/.vault-token\nuntil test -S vault.sock; do sleep 0.2; done"
    proxy = find_step(proxy_page, "strongroom proxy").substitute({"=proxy.hcl": in_background, "/run/app": "$PWD"})
    check = Step("grep -x DB_PASSWORD=n3w app.env\n")
    run_on_dev_server([INSTALL_APP, prepare, agent, check, configure, proxy.expect("... password s3cret")], tmp_path)


def test_program_gets_static_secrets_and_a_database_user_that_is_then_dropped(tmp_path, postgres):
    prepare = Step("""
strongroom kv put secret/shop/common LOG_LEVEL=debug REGION=eu
strongroom kv put secret/shop/prod/logging LOG_LEVEL=error
""")
    check = Step(
        "grep -E '^(DB_USERNAME|LOG_LEVEL|REGION|VAULT_TOKEN)=' app.env | sort\n"
        "strongroom list sys/leases/lookup/database/creds/shop || true\n",
        "DB_USERNAME=v-token-shop-... LOG_LEVEL=error REGION=eu No value found ...",
    )
    run_on_dev_server(
        [
            INSTALL_APP,
            prepare,
            create_database_role(postgres, "shop"),
            find_step(OPERATIONS / "run.md", "-path=DB_"),
            check,
        ],
        tmp_path,
    )


def test_credentials_of_a_teams_role_are_revoked(tmp_path, postgres):
    issue = Step("strongroom read database/creds/pay.invoices.prod\n")
    check = Step("strongroom list sys/leases/lookup/database/creds/pay.invoices.prod || true\n", "No value found ...")
    revoke = find_step(PAGES / "teams.md", "lease revoke -sync")
    run_on_dev_server([create_database_role(postgres, "pay.invoices.prod"), issue, revoke, check], tmp_path)


def test_plugin_is_mounted_upgraded_by_a_pin_and_offered_to_a_namespace(tmp_path):
    register, pin, share = read_steps(PAGES / "plugins.md")
    directory = tmp_path / "plugins"
    directory.mkdir(mode=0o700)
    digest = install_fake_plugin(directory, "vault-plugin-secrets-alicloud").sha256
    install_fake_plugin(directory, "alicloud")
    (tmp_path / "plugins.hcl").write_text(f'plugin_directory = "{directory}"\n')
    print_version = """strongroom secrets list -format=json | jq -r '."alicloud/".running_plugin_version'\n"""
    mount_in_namespaces = Step(
        """
for name in team other; do
  strongroom namespace create $name > /dev/null
  strongroom secrets enable -namespace=$name alicloud > /dev/null 2>&1 && echo $name || true
done
""",
        "team",
    )
    steps = [
        *(register.substitute({"SHA256": digest}), Step(print_version, "v0.1.0")),
        Step(f"strongroom plugin register -sha256={digest} -command=alicloud -version=v0.2.0 secret alicloud\n"),
        *(pin, Step(print_version, "v0.2.0"), share.substitute({"SHA256": digest}), mount_in_namespaces),
    ]
    run_on_dev_server(steps, tmp_path, configuration=tmp_path / "plugins.hcl")


def test_python_client_reads_a_secret_with_an_inline_login(tmp_path):
    example = find_step(PAGES / "inline-auth.md", "inline=True")
    with running_provider() as provider:
        (tmp_path / "ca.pem").write_text(provider.certificate)
        (tmp_path / "token").write_text(provider.sign())
        prepare = Step(f"""
strongroom kv put secret/app password=s3cret
echo 'path "secret/data/app" {{ capabilities = ["read"] }}' | strongroom policy write ci -
strongroom auth enable jwt
strongroom write auth/jwt/config jwks_url={provider.address}/jwks jwks_ca_pem=@ca.pem
strongroom write auth/jwt/role/ci role_type=jwt user_claim=sub bound_audiences=vault token_policies=ci
unset VAULT_TOKEN
""")
        body = textwrap.indent(example.commands.replace("/run/ci/", "") + "print(secret['password'])\n", "    ")
        program = f"import asyncio\nfrom strongroom_client import *\nasync def main():\n{body}asyncio.run(main())\n"
        run_on_dev_server([prepare, Step(f"python <<'END'\n{program}END\n", "s3cret", example.source)], tmp_path)


def test_tools_find_secrets_files_accesses_and_lease_owners(tmp_path):
    page = OPERATIONS / "secret-tools.md"
    (tmp_path / ".env").write_text("API_KEY=s3cret\n")
    enable_audit = find_step(OPERATIONS / "audit-logging.md", "audit enable").substitute(
        {"/var/log/strongroom": "$PWD"}
    )
    prepare = Step("""
strongroom secrets enable -path=legacy kv
strongroom kv put legacy/prod/stripe_webhook key=1
for key in 1 2 3; do strongroom kv put secret/shop/stripe-key key=$key; done
strongroom auth enable approle
strongroom write auth/approle/role/batch bind_secret_id=false token_bound_cidrs=127.0.0.1/32
strongroom write auth/approle/role/batch/role-id role_id=batch
VAULT_TOKEN=$(strongroom write -field=token auth/approle/login role_id=batch) strongroom read secret/data/hr/api || true
until grep -q secret/data/hr/api audit.log; do sleep 0.2; done
""")
    steps = [
        *(enable_audit, prepare),
        find_step(page, "kv find").match_only("Path Version Updated", "legacy/prod/stripe_webhook n/a n/a", "-key 3"),
        find_step(page, "kv import").expect("... API_KEY=...s3cret..."),
        Step("cat shop/dev.yaml\n", "API_KEY: ...s3cret..."),
        find_step(OPERATIONS / "access-tools.md", "audit find").match_only(
            "Time Operation Path Caller Address Result", "read secret/data/hr/api", "denied Searched"
        ),
        find_step(OPERATIONS / "usage-tools.md", "lease owners").match_only(
            "ID Owner Tokens Secrets Issued Last Hour Expiring Next Hour", "auth/approle/ role batch (entity_"
        ),
        find_step(OPERATIONS / "install.md", "strongroom deploy-files"),
        find_step(OPERATIONS / "rolling-restart.md", "needrestart.conf").substitute({"/etc/": "etc/"}),
        Step("grep -q strongroom etc/needrestart/conf.d/strongroom.conf\n"),
    ]
    run_on_dev_server(steps, tmp_path)


def test_size_estimate_is_the_one_on_the_page(tmp_path):
    run_steps(
        [find_step(PROJECT / "docs/size.md", "benchmarks.size")], tmp_path, {"PYTHONPATH": f"{PROJECT}:{PROJECT}/tests"}
    )
