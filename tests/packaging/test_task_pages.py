"""The commands of each incident and task page run as printed, and have the effect that the page promises."""

import os
import re

import pytest
import trustme
from support.fakes.kubernetes import REVIEWER, running_cluster_api
from support.fakes.openid import running_provider
from support.fakes.vault import running_fake
from support.harness.manual import PROJECT, TIMEOUT_SECONDS, Step, read_blocks, read_steps, run_on_dev_server, run_steps
from support.servers.debian import package
from support.servers.server import BINARY, running_dev

pytestmark = [pytest.mark.slow, pytest.mark.real_exec, pytest.mark.timeout(2 * TIMEOUT_SECONDS)]

ENVIRONMENT = {"PATH": os.pathsep.join([str(BINARY.parent), os.environ["PATH"]]), "no_proxy": "127.0.0.1"}
STORE_SECRET = Step("""
strongroom audit enable file file_path="$PWD/audit.log"
strongroom kv put secret/shop/db password=s3cret
""")
LOG_IN_ANN = Step("""
echo 'path "secret/data/shop/*" { capabilities = ["read"] }' | strongroom policy write shop -
strongroom auth enable userpass
strongroom write auth/userpass/users/ann password=correct-horse token_policies=shop
ann=$(strongroom login -token-only -method=userpass username=ann password=correct-horse)
VAULT_TOKEN=$ann strongroom kv get secret/shop/db
until strongroom audit find secret/shop/db | grep -w ann; do sleep 0.2; done
""")
REQUIRE_REVOKED_TOKEN = Step('strongroom token lookup "$ann" || true\n', "... bad token")
REQUIRE_PASSWORD = Step("cat password\n", "s3cret")
START_SERVER = Step("""
mkdir data
openssl rand -hex 32 > old.key
format_seal() { printf 'seal "static" {\\n current_key_id = "%s"\\n current_key = "file://%s"\\n %s\\n}\\n' "$1" "$PWD/$1.key" "${2-}"; }
cat > base.hcl <<END
storage "raft" { path = "$PWD/data" }
listener "tcp" {
  address         = "127.0.0.1:8210"
  cluster_address = "127.0.0.1:8211"
  tls_disable     = true
}
api_addr     = "http://127.0.0.1:8210"
cluster_addr = "https://127.0.0.1:8211"
END
{ cat base.hcl; format_seal old; } > server.hcl
start() { strongroom server -config=server.hcl > server.log 2>&1 & server=$!; }
start
export VAULT_ADDR=http://127.0.0.1:8210
until strongroom read sys/init > /dev/null 2>&1; do sleep 0.2; done
strongroom operator init -recovery-shares=1 -recovery-threshold=1 -format=json > init.json
export VAULT_TOKEN=$(jq -r .root_token init.json)
jq -r '.recovery_keys_b64[0]' init.json > share
until strongroom secrets enable -path=secret kv-v2; do sleep 0.2; done
strongroom kv put secret/shop/db password=s3cret
""")
REQUIRE_SECRET = Step(
    "until strongroom kv get -field=password secret/shop/db 2> /dev/null; do sleep 0.2; done\n", "s3cret"
)
START_NGINX = Step("""
cat > nginx.conf <<END
daemon off;
pid $PWD/nginx.pid;
events {}
http {
  access_log off;
  $(for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $PWD/$kind;"; done)
  server {
    listen 127.0.0.1:8230 ssl;
    ssl_certificate web.pem;
    ssl_certificate_key web.pem;
  }
}
END
$NGINX > nginx.log 2>&1 &
""")


def read_page(name: str) -> list[Step]:
    return read_steps(PROJECT / "docs" / f"{name}.md")


def read_runbook(alert: str) -> list[Step]:
    return read_steps(PROJECT / "deploy/runbooks" / f"{alert}.md")


def enter_share(step: Step) -> Step:
    return step.type_at_prompt(step.commands.strip(), '"$(cat share)"')


def test_leaked_secret_is_replaced_and_the_token_revoked(tmp_path):
    leak = Step("""
printf n3w > new-password
LEAKED_TOKEN=$ann
strongroom policy read shop > shop.hcl
echo 'path "auth/userpass/users/ann/password" { capabilities = ["update"] }' >> shop.hcl
strongroom policy write shop shop.hcl
VAULT_TOKEN=$ann strongroom write auth/userpass/users/ann/password password=taken-over || true
""")
    check_access = Step(
        "strongroom login -token-only -method=userpass username=ann password=taken-over || true\n",
        "... invalid username or password ...",
    )
    check = Step(
        "strongroom kv get -field=password secret/shop/db\nstrongroom kv get -version=1 secret/shop/db\n",
        "n3w ... destroyed true ...",
    )
    page = read_page("troubleshooting/leaked-secret")
    run_on_dev_server([STORE_SECRET, LOG_IN_ANN, leak, *page, check, REQUIRE_REVOKED_TOKEN, check_access], tmp_path)


def test_person_who_left_loses_their_tokens(tmp_path):
    offboard, delete = read_page("troubleshooting/person-left")
    check = Step(
        "strongroom identity offboard -mount=userpass -dry-run ann\n",
        "... Revoke 0 tokens ... Secrets to rotate: ... secret/data/shop/db ...",
    )
    run_on_dev_server([STORE_SECRET, LOG_IN_ANN, offboard, check, REQUIRE_REVOKED_TOKEN, delete], tmp_path)


def test_permission_denied_prints_the_missing_rule(tmp_path):
    log_in = Step("VAULT_TOKEN=$(strongroom token create -policy=default -field=token)\n")
    run_on_dev_server([log_in, *read_page("troubleshooting/permission-denied")], tmp_path)


def test_lost_administrator_logs_in_again(tmp_path):
    start, submit, decode, reset = read_page("troubleshooting/lost-root-token")
    lose = Step("""
strongroom auth enable userpass
strongroom write auth/userpass/users/admin password=forgotten
printf n3w > new-password
strongroom token revoke -self
unset VAULT_TOKEN
! strongroom operator generate-root -status
echo 'enable_unauthenticated_access = ["generate-root"]' >> server.hcl
kill -HUP $server
until strongroom operator generate-root -status > /dev/null 2>&1; do sleep 0.2; done
""")
    copy = Step("""
OTP=$(awk '$1 == "OTP" && NF == 2 && !seen++ { print $2 }' transcript.log)
ENCODED_TOKEN=$(tr -d '\\r' < terminal.log | awk '$1 == "Encoded" { print $3 }')
""")
    log_in = Step("strongroom login -no-store -method=userpass username=admin password=n3w\n")
    run_steps([START_SERVER, lose, start, enter_share(submit), copy, decode, reset, log_in], tmp_path, ENVIRONMENT)


def test_cluster_unseals_after_its_lost_key_is_replaced(tmp_path):
    start, submit, save = read_runbook("StrongroomSealAway")
    lose = Step("""
rm old.key
openssl rand -hex 32 > new.key
{ cat base.hcl; format_seal old 'disabled = "true"'; format_seal new; } > server.hcl
kill -HUP $server
until grep 'new seal staged' server.log; do sleep 0.2; done
""")
    restart = Step("kill $server\nwait $server\n{ cat base.hcl; format_seal new; } > server.hcl\nstart\n")
    run_steps([START_SERVER, lose, start, enter_share(submit), save, restart, REQUIRE_SECRET], tmp_path, ENVIRONMENT)


def test_lost_nodes_are_recovered_from_a_snapshot(tmp_path):
    lose = Step("""
BACKUP=backup.snap
strongroom operator raft snapshot save $BACKUP
kill $server
wait $server
rm -r data
""")
    *_, activate, recover = read_page("operations/recover")
    run_steps([START_SERVER, lose, recover, activate, REQUIRE_SECRET], tmp_path, ENVIRONMENT)


def test_full_disk_page_measures_the_storage(tmp_path):
    list_nodes, measure = read_runbook("StrongroomDiskFull")
    commands = measure.commands.replace("/var/lib/strongroom", "data").replace("/var/log/strongroom", "server.log")
    run_steps([START_SERVER, list_nodes, Step(commands)], tmp_path, ENVIRONMENT)


def test_renewed_cas_chain_to_the_old_root_and_the_new_one(tmp_path):
    *tutorial, clean_up = read_page("tutorials/private-ca")
    check = Step("""
strongroom pki issue -issuer_name=third root/issuer/default pki common_name="Example Issuing 3" key_type=ec ttl=43000h
strongroom write pki/config/issuers default=third
strongroom write -format=json pki/issue/web common_name=app.example.com > app.json
jq -r .data.certificate app.json > app.pem
{ jq -r .data.issuing_ca app.json; cat cross.pem; } > chain.pem
openssl verify -CAfile root.pem -untrusted chain.pem app.pem
openssl verify -CAfile next.pem -untrusted chain.pem app.pem
""")
    run_steps([*tutorial, *read_runbook("StrongroomIssuerExpiring"), check, clean_up], tmp_path, ENVIRONMENT)


def test_pod_reads_a_secret(tmp_path):
    ca = trustme.CA()
    with running_cluster_api(ca) as cluster:
        ca.cert_pem.write_to_path(tmp_path / "cluster-ca.pem")
        (tmp_path / "reviewer-token").write_text(REVIEWER)
        (tmp_path / "token").write_text(cluster.token(aud=["vault"]))
        variables = Step(f"KUBERNETES_URL={cluster.address} TOKEN_FILE=token\n")
        run_on_dev_server([STORE_SECRET, variables, *read_page("operations/kubernetes"), REQUIRE_PASSWORD], tmp_path)


def test_github_actions_job_reads_a_secret(tmp_path):
    with running_provider() as issuer, running_fake() as runner:
        (tmp_path / "ca.pem").write_text(issuer.certificate)
        claims = {"aud": "strongroom", "repository": "acme/shop", "repository_id": "74", "ref": "refs/heads/main"}
        token = issuer.sign(**claims, event_name="push")
        (tmp_path / "fork").write_text(issuer.sign(**claims, event_name="pull_request_target"))
        reject_fork = Step(
            "(strongroom write auth/github-actions/login role=shop jwt=@fork 2>&1 || true) | grep event_name\n"
        )
        runner.add_response("GET", "/token", {"value": token})
        with running_dev({"SSL_CERT_FILE": str(tmp_path / "ca.pem")}) as server:
            variables = {
                "VAULT_ADDR": server.address,
                "VAULT_TOKEN": server.token,
                "ISSUER": issuer.address,
                "ACTIONS_ID_TOKEN_REQUEST_URL": f"{runner.address}/token?api-version=2.0",
                "ACTIONS_ID_TOKEN_REQUEST_TOKEN": "job-token",
            }
            trust, log_in, *_ = read_page("operations/github-actions")
            steps = [STORE_SECRET, trust, log_in, REQUIRE_PASSWORD, reject_fork]
            run_steps(steps, tmp_path, ENVIRONMENT | variables)


def test_gitlab_job_reads_a_secret_and_a_merge_request_is_rejected(tmp_path):
    branch = {"ref": "main", "ref_type": "branch", "ref_protected": "true"}
    claims = {"aud": "strongroom", "project_path": "acme/shop", "project_id": "74", **branch}
    reject_fork = Step("strongroom write auth/gitlab/login role=shop jwt=@fork || true\n", "... pipeline_source ...")
    page = read_steps(PROJECT / "docs/operations/github-actions.md", "GitLab CI")
    with running_provider() as issuer:
        (tmp_path / "ca.pem").write_text(issuer.certificate)
        (tmp_path / "fork").write_text(issuer.sign(**claims, pipeline_source="merge_request_event"))
        with running_dev({"SSL_CERT_FILE": str(tmp_path / "ca.pem")}) as server:
            variables = {
                "VAULT_ADDR": server.address,
                "VAULT_TOKEN": server.token,
                "ISSUER": issuer.address,
                "ID_TOKEN": issuer.sign(**claims, pipeline_source="push"),
            }
            run_steps([STORE_SECRET, *page, REQUIRE_PASSWORD, reject_fork], tmp_path, ENVIRONMENT | variables)


def test_nginx_serves_the_certificate_that_the_agent_renews(tmp_path):
    nginx = package("nginx")
    *tutorial, clean_up = read_page("tutorials/private-ca")
    create_role, agent = read_page("operations/agent-certificates")
    agent = agent.substitute({"/etc/nginx/": "", "/run/": "", "nginx -s": "$NGINX -s", "ttl=72h": "ttl=20s"})
    await_renewal = Step("""
read_serial() {
  openssl s_client -connect 127.0.0.1:8230 -CAfile root.pem -verify_return_error | openssl x509 -noout -serial
}
until first=$(read_serial); do sleep 1; done
until second=$(read_serial) && test "$second" != "$first"; do sleep 1; done
""")
    variables = {
        "NGINX": f"{nginx.program} -p {tmp_path} -e stderr -c nginx.conf",
        "LD_LIBRARY_PATH": nginx.environment.get("LD_LIBRARY_PATH", ""),
    }
    steps = [*tutorial, create_role, Step("unset VAULT_TOKEN\n"), agent, START_NGINX, await_renewal, clean_up]
    run_steps(steps, tmp_path, ENVIRONMENT | variables)


def test_only_the_expected_service_is_accepted_with_mutual_tls(tmp_path):
    nginx = package("nginx")
    page = PROJECT / "docs/operations/mutual-tls.md"
    create_role, create_approles, agents, call = read_steps(page)
    agents = agents.substitute({"/run/": "", "nginx -s": "$NGINX -s"})
    call = call.substitute({"curl ": "curl --noproxy '*' --resolve payments.svc.example.com:8230:127.0.0.1 "})
    (server,) = (block.text for block in read_blocks(page) if block.language == "nginx")
    server = server.replace("listen ", "listen 127.0.0.1:").replace("$", r"\$")
    start_nginx = Step(re.sub(r"(?s)  server \{.*?\n  \}\n", lambda _: server, START_NGINX.commands))
    await_nginx = Step("until test -s nginx.pid; do sleep 0.2; done\n")
    log_in = Step("""
export VAULT_TOKEN=$(strongroom write -field=token auth/approle/login role_id=@orders.role-id secret_id=@orders.secret-id)
issue() { strongroom write services/issue/service common_name=orders.svc.example.com "$@" || true; }
""")
    rejections = [
        Step(call.commands.replace("orders.pem", "payments.pem"), "... 403 Forbidden ..."),
        Step(call.commands.replace("--cert orders.pem", ""), "... No required SSL certificate ..."),
        log_in,
        *(
            Step(f"issue {field}\n", "... Code: 400 ...")
            for field in (
                "uri_sans=spiffe://example.com/payments",
                "alt_names=payments.svc.example.com",
                "alt_names=localhost",
                "ip_sans=127.0.0.1",
            )
        ),
    ]
    variables = {
        "NGINX": f"{nginx.program} -p {tmp_path} -e stderr -c nginx.conf",
        "LD_LIBRARY_PATH": nginx.environment.get("LD_LIBRARY_PATH", ""),
    }
    steps = [create_role, create_approles, Step("unset VAULT_TOKEN\n"), agents, start_nginx, await_nginx, call]
    run_on_dev_server([*steps, *rejections], tmp_path, ENVIRONMENT | variables)
