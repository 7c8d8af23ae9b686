"""The example of each auth method logs in, and its token has the example's policies."""

import json
import shlex

import pytest
import trustme
from support.fakes import okta
from support.fakes.cloud import CloudProxy
from support.fakes.github import running_github
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, running_provider
from support.harness.manual import PROJECT, Step, find_step, read_steps, run_on_dev_server, run_steps
from support.servers.moto import ACCOUNT, running_moto
from support.servers.slapd import ADMIN, ADMIN_PASSWORD

pytestmark = [pytest.mark.slow, pytest.mark.real_exec]

PAGES = PROJECT / "docs/reference/auth"
# The provider logs every caller in without a prompt, so a client that follows redirects is a browser.
INSTALL_BROWSER = Step("""
mkdir bin
printf '#!/bin/sh\\ncurl -fsSL --cacert "$SSL_CERT_FILE" "$1" > browser.log 2>&1 &\\n' > bin/xdg-open
chmod +x bin/xdg-open
PATH=$PWD/bin:$PATH
export DISPLAY=:0
""")


def require_token(field: str, value: object) -> Step:
    """Return a step that checks a field of the token that `login` has stored."""
    return Step(f"env -u VAULT_TOKEN strongroom token lookup -format=json | jq -c .data.{field}\n", json.dumps(value))


def test_approle_logs_in_with_the_unwrapped_secret_id(tmp_path):
    create, log_in = read_steps(PAGES / "approle.md")
    steps = [create, Step("unset VAULT_TOKEN\n"), log_in.expect('... 20m ... token_policies ["default" "web"] ...')]
    run_on_dev_server(steps, tmp_path)


def test_aws_role_logs_in(tmp_path):
    (example,) = read_steps(PAGES / "aws.md")
    with running_moto() as moto:
        server_keys = moto.make_administrator("strongroom")
        session = moto.make_session("dev", "ann")
        environment = {
            "AWS_ENDPOINT_URL": moto.address,
            "AWS_ACCESS_KEY_ID": server_keys.access_key,
            "AWS_SECRET_ACCESS_KEY": server_keys.secret_key,
        }
        assume_role = Step(
            f"export AWS_ACCESS_KEY_ID={session.access_key} AWS_SECRET_ACCESS_KEY={session.secret_key}"
            f" AWS_SESSION_TOKEN={session.session_token}\n"
        )
        example = example.substitute(
            {
                "111122223333": ACCOUNT,
                "config/client": f"config/client sts_endpoint={moto.address} iam_endpoint={moto.address}",
            }
        )
        run_on_dev_server([assume_role, example, require_token("policies", ["default", "dev"])], tmp_path, environment)


def test_client_certificate_logs_in(tmp_path):
    ca = trustme.CA()
    ca.cert_pem.write_to_path(tmp_path / "clients-ca.pem")
    client = ca.issue_cert("web.example.com", common_name="web.example.com")
    client.cert_chain_pems[0].write_to_path(tmp_path / "web.pem")
    client.private_key_pem.write_to_path(tmp_path / "web.key")
    start = Step("""
mkdir tls
strongroom server -dev -dev-tls -dev-tls-cert-dir=tls -dev-root-token-id=root -dev-no-store-token > server.log 2>&1 &
export VAULT_ADDR=https://127.0.0.1:8200 VAULT_TOKEN=root VAULT_CACERT=$PWD/tls/vault-ca.pem
until strongroom status > /dev/null 2>&1; do sleep 0.2; done
""")
    run_steps([start, *read_steps(PAGES / "cert.md"), require_token("policies", ["default", "web"])], tmp_path, {})


def test_github_team_member_logs_in(tmp_path):
    (example,) = read_steps(PAGES / "github.md")
    with running_github() as github:
        token = github.token("ann", ["acme"], {"acme": ["Dev Ops"]})
        example = example.substitute({"ghp_…": token, "github/config": f"github/config base_url={github.address}"})
        run_on_dev_server([example, require_token("policies", ["default", "deploy", "ops"])], tmp_path)


def test_ldap_group_member_logs_in_and_a_trial_login_names_the_policies(tmp_path, slapd):
    (example,) = read_steps(PAGES / "ldap.md")
    (tmp_path / "ca.pem").write_text(slapd.ca_pem)
    directory = {"ldaps://ldap.example.org": slapd.tls_url, "cn=vault,dc=example,dc=org": ADMIN, "…": ADMIN_PASSWORD}
    example = example.substitute({**directory, "=ann": "=ann.uid"}).type_at_prompt("username=ann.uid", "ann-pw")
    trial = find_step(PROJECT / "docs/operations/web-ui.md", "sys/test-login")
    trial = trial.substitute({"/ann": "/ann.uid", "PASSWORD": "ann-pw"}).expect("... policies [default dev] ...")
    steps = [example, require_token("policies", ["default", "dev"]), trial]
    run_on_dev_server(steps, tmp_path, {"SSL_CERT_FILE": str(tmp_path / "ca.pem")})


def test_oidc_logs_in_with_a_browser_a_device_code_and_each_providers_configuration(tmp_path):
    page = PAGES / "jwt.md"
    with running_provider() as provider:
        (tmp_path / "ca.pem").write_text(provider.certificate)
        client = {"=vault": f"={CLIENT_ID}", "…": shlex.quote(CLIENT_SECRET), "-method=oidc": "-method=oidc port=8250"}
        client["default_role="] = "jwt_supported_algs=ES256 default_role="  # the fake has no RSA key
        browser = find_step(page, "auth enable").substitute({"https://id.example": provider.address, **client})
        entra = find_step(page, "microsoftonline").substitute(
            {
                "https://login.microsoftonline.com/TENANT/v2.0": provider.address,
                '"provider_config"': '"jwt_supported_algs": "ES256", "provider_config"',
                '_id": "…': f'_id": "{CLIENT_ID}',
                "…": CLIENT_SECRET,
            }
        )
        kubernetes = find_step(page, "jwks_url").substitute(
            {
                "https://kubernetes.default.svc/openid/v1": provider.address,
                "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt": "ca.pem",
            }
        )
        log_in_pod = Step(
            "strongroom write auth/jwt/role/pod role_type=jwt user_claim=sub bound_audiences=vault\n"
            f"strongroom login -method=jwt role=pod jwt={provider.sign()}\n"
        )
        steps = [
            *(INSTALL_BROWSER, browser, require_token("meta.role", "people")),
            *(find_step(page, "callback_mode=device"), require_token("meta.role", "ssh")),
            *(entra, Step("strongroom login -method=oidc role=people port=8250\n")),
            *(require_token("meta.role", "people"), Step("strongroom auth enable jwt\n")),
            *(kubernetes, log_in_pod, require_token("meta.role", "pod")),
        ]
        run_on_dev_server(steps, tmp_path, {"SSL_CERT_FILE": str(tmp_path / "ca.pem")})


def test_okta_group_member_logs_in(tmp_path):
    (example,) = read_steps(PAGES / "okta.md")
    (tmp_path / "okta-token").write_text(okta.API_TOKEN)
    organization = okta.FakeOkta()
    organization.groups.append("Engineers")
    example = example.substitute({"org_name=example": "org_name=shop", "okta.com": "okta.test"})
    steps = [example.type_at_prompt("@example.com", okta.PASSWORD), require_token("policies", ["default", "engineers"])]
    with CloudProxy(organization) as proxy:
        run_on_dev_server(steps, tmp_path, proxy.environment)


def test_radius_user_logs_in(tmp_path, freeradius):
    (example,) = read_steps(PAGES / "radius.md")
    server = {"radius.example.org": f"127.0.0.1 port={freeradius.port}", "…": shlex.quote(freeradius.secret)}
    example = example.substitute(server).type_at_prompt("username=ann", "ann-pw")
    run_on_dev_server([example, require_token("policies", ["default", "dev"])], tmp_path)


def test_userpass_user_logs_in(tmp_path):
    (example,) = read_steps(PAGES / "userpass.md")
    example = example.substitute({"…": "correct-horse"}).type_at_prompt("username=ann", "correct-horse")
    run_on_dev_server([example, require_token("policies", ["default", "dev"])], tmp_path)
