"""The pages for developers and for a new administrator run as printed, and have the effects that they promise."""

import os
import shutil

import pytest
from support.harness.manual import (
    PROJECT,
    TIMEOUT_SECONDS,
    Step,
    read_quick_start,
    read_steps,
    run_on_dev_server,
    run_steps,
)
from support.servers.server import BINARY

DOCS = PROJECT / "docs"

pytestmark = [pytest.mark.real_exec, pytest.mark.timeout(2 * TIMEOUT_SECONDS)]


def test_tutorials_link_to_the_install_command_of_the_readme():
    install, _ = read_quick_start()
    assert read_steps(DOCS / "operations/install.md", "Quick install with pip") == [Step(install)]
    for page in (DOCS / "tutorials").glob("*.md"):
        assert "install.md#quick-install-with-pip" in page.read_text(), page.name


@pytest.mark.slow
def test_developer_logs_in_at_the_prompt_and_the_token_is_invalid_after_logging_out(tmp_path):
    log_in, *steps = read_steps(DOCS / "developers/log-in.md")
    create_user = Step("""
echo 'path "secret/data/shop/*" { capabilities = ["read"] }' | strongroom policy write shop -
strongroom auth enable userpass
strongroom write auth/userpass/users/ann password=correct-horse token_policies=shop
unset VAULT_TOKEN
""")
    log_in = log_in.type_at_prompt("username=ann", "correct-horse")
    check = Step("test -s ~/.vault-token\nstrongroom token lookup || true\n", "... Code: 403...")
    run_on_dev_server([create_user, log_in, *steps, check], tmp_path)


@pytest.mark.slow
def test_files_return_unchanged_passwords_are_generated_and_the_secret_is_erased(tmp_path):
    (tmp_path / "tls.key").write_text("-----BEGIN KEY-----\nabc\n-----END KEY-----\n")
    (tmp_path / "keystore.p12").write_bytes(bytes(range(256)) * 8)
    *steps, erase = read_steps(DOCS / "developers/secrets.md")
    check_settings = Step(
        "strongroom kv metadata get secret/shop/db\n", "... owner:shop ... 2160h ... max_versions 20 ..."
    )
    check = Step(
        """
strongroom kv get -field=password secret/shop/api | grep -cE '^[A-Za-z0-9+/]{32}$'
grep -E '^[a-z0-9]{20}$' password | grep -c '[0-9].*[0-9]'
strongroom kv list secret/shop/
""",
        "1 1 Keys ---- api keystore settings tls",
    )
    run_on_dev_server([*steps, check_settings, erase, check], tmp_path)
    assert (tmp_path / "copy.key").read_bytes() == (tmp_path / "tls.key").read_bytes()
    assert (tmp_path / "copy.p12").read_bytes() == (tmp_path / "keystore.p12").read_bytes()


@pytest.mark.slow
def test_application_reads_its_secret_with_curl_python_node_and_run_and_cannot_write_it(tmp_path):
    if not shutil.which("node"):
        pytest.skip("NOT TESTED: the page needs node")
    (tmp_path / "deploy.sh").write_text('#!/bin/sh\nprintf %s "$DB_PASSWORD" > deployed\n')
    (tmp_path / "deploy.sh").chmod(0o755)
    create_role, *steps = read_steps(DOCS / "developers/any-language.md")
    write = Step("strongroom kv put secret/shop/db password=other || true\n", "... permission denied ...")
    run_on_dev_server([create_role, Step("unset VAULT_TOKEN\n"), *steps, write], tmp_path)
    assert (tmp_path / "deployed").read_text() == "s3cret"


@pytest.mark.slow
def test_administrators_replace_the_root_token_and_a_user_gets_only_their_team(tmp_path):
    for name in ("ann", "bob", "cleo", "new"):
        (tmp_path / f"{name}-password").write_text(f"{name}-horse")
    check = Step(
        """
print_token() { strongroom login -token-only -method=userpass username=$1 password=$2-horse; }
VAULT_TOKEN=$root strongroom token lookup > /dev/null 2>&1 || echo revoked
print_token cleo cleo > /dev/null 2>&1 || echo rejected
VAULT_TOKEN=$(print_token bob bob) strongroom policy list
export VAULT_TOKEN=$(print_token cleo new)
strongroom token capabilities secret/data/shop/db
strongroom token capabilities secret/data/billing/db
strongroom token capabilities secret/data/hr/db
""",
        "revoked rejected admin billing default shop root create, delete, patch, read, update read deny",
    )
    *create_users, create_group, list_users, reset = read_steps(DOCS / "operations/administrators.md")
    first_login = Step("strongroom login -no-store -method=userpass username=cleo password=cleo-horse\n")
    page = [*create_users, first_login, create_group, list_users.expect("... ann bob cleo ... accounting"), reset]
    run_on_dev_server([Step("root=$VAULT_TOKEN\n"), *page, check], tmp_path)


@pytest.mark.slow
def test_local_server_leaves_the_stored_token_and_forgets_its_data(tmp_path):
    (tmp_path / ".vault-token").write_text("team-token")
    start, run_tests, stop = read_steps(DOCS / "developers/local-development.md")
    check = Step("strongroom kv get secret/shop/db || true\n", "No value found ...")
    environment = {"PATH": os.pathsep.join([str(BINARY.parent), os.environ["PATH"]])}
    run_steps([start, run_tests, stop, start, check, stop], tmp_path, environment)
    assert (tmp_path / ".vault-token").read_text() == "team-token"


@pytest.mark.slow
def test_rotated_key_replaces_only_its_own_value(tmp_path):
    (tmp_path / "new-key").write_text("new\n")
    store = Step("strongroom kv put secret/shop/stripe account=shop key=old\n")
    check = Step(
        """
strongroom kv get -format=json secret/shop/stripe | jq -c .data.data
strongroom kv find -path=secret/shop
""",
        '{"account":"shop","key":"new"} ... Updated ... secret/shop/stripe 2 ...',
    )
    run_on_dev_server([store, *read_steps(DOCS / "developers/rotation.md"), check], tmp_path)


@pytest.mark.slow
def test_created_token_is_revoked_and_a_login_from_another_network_is_rejected(tmp_path):
    page = DOCS / "concepts/tokens-and-leases.md"
    (create,) = read_steps(page, "Create and revoke a token")
    log_in = "strongroom login -token-only -method=userpass username=ann password=correct-horse"
    create_user = Step(f"""
strongroom auth enable userpass
strongroom write auth/userpass/users/ann password=correct-horse
earlier=$({log_in})
""")
    check = Step(
        f"""
strongroom token lookup "$token" || true
{log_in} || true
VAULT_TOKEN=$earlier strongroom token lookup
""",
        "... bad token ... permission denied ... creation_ttl 768h ...",
    )
    restrict = read_steps(page, "Restrict a login to IP addresses")
    run_on_dev_server([create.expect("... 1h ... [default shop] ..."), create_user, *restrict, check], tmp_path)


@pytest.mark.slow
def test_wrapped_secret_is_unwrapped_only_once(tmp_path):
    store = Step("strongroom kv put secret/shop/db password=s3cret\n")
    page = read_steps(DOCS / "concepts/tokens-and-leases.md", "Response wrapping")
    repeat = Step("VAULT_TOKEN=$wrapped strongroom unwrap || true\n", "... wrapping token is not valid ...")
    run_on_dev_server([store, *page, repeat], tmp_path)
