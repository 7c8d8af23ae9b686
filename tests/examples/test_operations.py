"""The examples of the operations pages run on real nodes with Raft and TLS."""

import shutil
from dataclasses import replace

import pytest
import trustme
from support.harness.manual import PROJECT, TIMEOUT_SECONDS, Step, find_step, read_blocks, read_steps, run_steps
from support.servers.moto import running_moto

from strongroom_cluster.formats import LATEST_FORMAT

pytestmark = [pytest.mark.slow, pytest.mark.real_exec, pytest.mark.timeout(2 * TIMEOUT_SECONDS)]

PAGES = PROJECT / "docs/operations"
COMPROMISED_NODE = PROJECT / "docs/troubleshooting/compromised-node.md"
# A node restarts whenever it exits, as under systemd. `ssh` stands in for the restart of the unit on a host.
DEFINE_FUNCTIONS = Step("""
export SSL_CERT_FILE=$PWD/ca.pem VAULT_CACERT=$PWD/ca.pem no_proxy=$no_proxy,127.0.0.2,127.0.0.3 PATH=$PWD/bin:$PATH
retry() { until "$@" > /dev/null 2>&1; do sleep 0.3; done; }
configure() {  # name, IP address, more settings
mkdir "$1"
cat > "$1.hcl" <<END
storage "raft" {
  path    = "$PWD/$1"
  node_id = "$1"
}
listener "tcp" {
  address         = "$2:8210"
  cluster_address = "$2:8211"
  tls_cert_file   = "$PWD/tls.pem"
  tls_key_file    = "$PWD/tls.pem"
}
api_addr     = "https://$2:8210"
cluster_addr = "https://$2:8211"
audit_file_dirs = ["$PWD"]
snapshot_dirs   = ["$PWD/backups"]
${3-}
END
}
start() {
  configure "$@"
  while :; do strongroom server -config="$1.hcl" & echo $! > "$2.pid"; wait $! || true; done >> "$1.log" 2>&1 &
  retry curl -fsS --cacert ca.pem "https://$2:8210/v1/sys/init"
}
mkdir bin backups
cat > bin/ssh <<'END'
#!/bin/bash
test "${*:2}" = 'systemctl restart strongroom' || exit 1
file=${1#root@}.pid
pid=$(cat "$file")
kill "$pid"
while test "$(cat "$file")" = "$pid"; do sleep 0.1; done
echo "$1" >> restarts
END
chmod +x bin/ssh
openssl rand -hex 32 > seal.key
SEAL=$(printf 'seal "static" {\\n current_key_id = "1"\\n current_key = "file://%s"\\n}' "$PWD/seal.key")
export VAULT_ADDR=https://127.0.0.1:8210
print_key() { tr -d '\\r' < "$2" | awk -v key="$1:" '$0 ~ "Key " key && !seen++ { print $NF }'; }
print_root_token() { awk '/^Initial Root Token/ { print $NF }' transcript.log; }
""")
STORE_SECRET = Step("""
retry strongroom secrets enable -path=secret kv-v2
strongroom kv put secret/team/db password=s3cret
""")
PRINT_SECRET = "until strongroom kv get -field=password secret/team/db 2> /dev/null; do sleep 0.3; done\n"
REQUIRE_SECRET = Step(PRINT_SECRET, "s3cret")


@pytest.fixture(autouse=True)
def _certificates(tmp_path):
    ca = trustme.CA()
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    certificate = ca.issue_cert("127.0.0.1", "127.0.0.2", "127.0.0.3")
    certificate.private_key_and_cert_chain_pem.write_to_path(tmp_path / "tls.pem")


def list_keys(file: str) -> list[str]:
    """Return shell words for the first three keys that a command has printed to the file."""
    return [f'"$(print_key {number} {file})"' for number in (1, 2, 3)]


def test_shamir_node_is_initialized_rekeyed_twice_and_unsealed_with_the_latest_keys(tmp_path):
    start = find_step(PAGES / "configure.md", "strongroom server").substitute(
        {"/etc/strongroom/server.hcl": "one.hcl > one.log 2>&1 &\nretry strongroom read sys/init"}
    )
    initialize = find_step(PAGES / "initialize.md", "-key-shares=5").substitute(
        {"one.example.com:8200": "127.0.0.1:8210"}
    )
    rotation = PAGES / "key-rotation.md"
    save_keys = Step("cp terminal.log keys\n")
    unseal = find_step(PAGES / "recover.md", "operator unseal").substitute({"two.example.com:8200": "127.0.0.1:8210"})
    steps = [
        *(DEFINE_FUNCTIONS, Step("configure one 127.0.0.1\n"), start),
        initialize.type_at_prompt("operator unseal", *list_keys("transcript.log")),
        *(Step("export VAULT_TOKEN=$(print_root_token)\n"), STORE_SECRET),
        find_step(rotation, "operator rotate").expect("... Key Term 2 ..."),
        find_step(rotation, "rekey -init").type_at_prompt("operator rekey", *list_keys("transcript.log")),
        save_keys,
        find_step(COMPROMISED_NODE, "rekey -init").type_at_prompt("operator rekey", *list_keys("keys")),
        *(save_keys, Step("strongroom operator seal\n")),
        *(unseal.type_at_prompt(":8210", *list_keys("keys")), REQUIRE_SECRET),
    ]
    run_steps(steps, tmp_path, {})


def test_cluster_grows_is_verified_restarted_and_shrinks(tmp_path):
    page = PAGES / "nodes.md"
    join = find_step(page, "raft join").substitute({"one.example.com:8200": "127.0.0.1:8210"})
    await_health = Step("""
until test "$(strongroom operator raft autopilot state -format=json | jq '.FailureTolerance // .failure_tolerance')" = 1; do sleep 1; done
""")
    restart = PAGES / "rolling-restart.md"
    # The only output on that page is that of a failed roll.
    roll = replace(find_step(restart, "-yes -- ssh root@{host} systemctl restart"), output="... Success! Restarted ...")
    count_restarts = Step("sort restarts\nrm restarts\n", "root@127.0.0.1 root@127.0.0.2 root@127.0.0.3")
    steps = [
        *(DEFINE_FUNCTIONS, Step('start one 127.0.0.1 "$SEAL"\n')),
        find_step(PAGES / "initialize.md", "init -recovery-shares").expect("... Recovery Key 5: ..."),
        *(Step("export VAULT_TOKEN=$(print_root_token)\n"), STORE_SECRET),
        *(Step('start two 127.0.0.2 "$SEAL"\nVAULT_ADDR=https://127.0.0.2:8210\n'), join),
        *(Step('start three 127.0.0.3 "$SEAL"\nVAULT_ADDR=https://127.0.0.3:8210\n'), join),
        *(Step("VAULT_ADDR=https://127.0.0.1:8210\n"), await_health),
        find_step(page, "list-peers").expect("... leader true ... follower true ... follower true ..."),
        find_step(PAGES / "health.md", "operator members").expect("... https://127.0.0.3:8210 ..."),
        find_step(PAGES / "corruption.md", "raft verify").expect("... match ... match ... match ..."),
        *(roll, count_restarts),
        *(find_step(restart, "-ignore-blocker"), count_restarts, REQUIRE_SECRET),
        find_step(page, "set-config"),
        Step("strongroom operator raft autopilot get-config\n", "... Cleanup Dead Servers true ... Min Quorum 3 ..."),
        Step("strongroom operator raft autopilot set-config -cleanup-dead-servers=false -min-quorum=0\n"),
        find_step(page, "remove-peer").substitute({"NODE": "three"}),
        Step(
            "until strongroom operator raft list-peers > peers; do sleep 1; done 2> /dev/null; grep -c :8211 peers\n",
            "2",
        ),
    ]
    run_steps(steps, tmp_path, {})


def test_sites_are_relinked_switch_over_and_fail_back_after_a_disaster(tmp_path):
    page = PAGES / "site-failover.md"
    link = Step("""
export EAST=https://127.0.0.1:8210 WEST=https://127.0.0.2:8210
PRIMARY=$EAST SECONDARY=$WEST
start east 127.0.0.1 "$SEAL"
start west 127.0.0.2 "$SEAL"' enable_unauthenticated_access = ["generate-operation-token"]'
strongroom operator init -address=$EAST -recovery-shares=1 -recovery-threshold=1 -format=json > east.json
strongroom operator init -address=$WEST -recovery-shares=1 -recovery-threshold=1 -format=json > west.json
export VAULT_TOKEN=$(jq -r .root_token east.json)
retry strongroom secrets enable -path=secret kv-v2
VAULT_SECONDARY_TOKEN=$(jq -r .root_token west.json) strongroom replication link -secondary=$WEST -yes west
""")
    use_failover_token = Step("""
root=$VAULT_TOKEN
VAULT_TOKEN=$(awk '$1 == "token" { print $2 }' transcript.log)
while [[ $(strongroom read -address=$WEST sys/replication/dr/lost 2>&1) == *"invalid token"* ]]; do sleep 0.2; done
""")
    (switchover,) = read_steps(page, "Switchover")
    switchover = switchover.expect("... No write was lost.")
    exchange = Step('read EAST WEST <<< "$WEST $EAST"\n')
    (generate,) = read_steps(page, "Without a token")
    generate = generate.type_at_prompt(
        "=$WEST -dr-token", """"$(jq -r '.recovery_keys_b64[0]' west.json)\""""
    ).substitute(
        {
            "=ENCODED_TOKEN": """="$(tr -d '\\r' < terminal.log | awk '$1 == "Encoded" { print $3 }')\"""",
            "=OTP": """="$(awk '$1 == "OTP" && NF == 2 && !seen++ { print $2 }' transcript.log)" > dr-token""",
        }
    )
    lose_write = Step("""
kill -STOP "$(cat 127.0.0.2.pid)"
VAULT_TOKEN=$root strongroom kv put secret/team/lost password=lost
kill -STOP "$(cat 127.0.0.1.pid)"
kill -KILL "$(cat 127.0.0.2.pid)"
retry strongroom replication status -address=$WEST
prepared=$VAULT_TOKEN
VAULT_TOKEN=$(cat dr-token)
""")
    fenced, report, relink, find_snapshot = read_steps(page, "Failback")
    steps = [
        *(DEFINE_FUNCTIONS, link, *read_steps(COMPROMISED_NODE, "With a second site")),
        *(Step("strongroom kv put secret/team/db password=s3cret\n"), *read_steps(page, "Prepare"), use_failover_token),
        *(switchover, exchange, switchover, exchange, generate, lose_write, *read_steps(page, "Disaster")),
        *(Step('VAULT_TOKEN=$prepared\nkill -KILL "$(cat 127.0.0.1.pid)"\nretry strongroom status\n'), fenced),
        report.expect("... secret/team/lost written ..."),
        relink.substitute({"/etc/strongroom": "$PWD"}),
        find_snapshot.expect("... former data is in the snapshot ..."),
        *(Step("VAULT_ADDR=$WEST VAULT_TOKEN=$root\n"), REQUIRE_SECRET),
    ]
    run_steps(steps, tmp_path, {})


def test_backups_are_scheduled_and_return_a_secret_by_undo_restore_and_recovery(tmp_path):
    page = PAGES / "backup-and-restore.md"
    recovery = PAGES / "disaster-recovery.md"
    bucket = {"bucket/prefix": "backups/prod"}
    (stanzas,) = (block.text for block in read_blocks(PAGES / "initialize.md") if block.language == "hcl")
    (tmp_path / "initialize.hcl").write_text(stanzas)
    start = Step("""
export ADMIN_PASSWORD=correct-horse
start one 127.0.0.1 "$SEAL"$'\\n'"$(cat initialize.hcl)"
retry strongroom login -method=userpass username=admin password=correct-horse
configure server 127.0.0.2 "$SEAL"
""")
    overwrite = Step("before=$(date -u +%FT%T.%NZ)\nstrongroom kv put secret/team/db password=wrong\n")
    erase = Step("strongroom kv metadata delete secret/team/db\n")
    start_recovered = Step("""
strongroom server -config=server.hcl > server.log 2>&1 &
export VAULT_ADDR=https://127.0.0.2:8210
""")
    back_up_now = find_step(page, "backup now").expect("... good ...")
    steps = [
        *(DEFINE_FUNCTIONS, start, STORE_SECRET),
        find_step(PAGES / "initialize.md", "recovery/init").expect("... keys ..."),
        find_step(PAGES / "upgrade.md", "config.format").expect(str(LATEST_FORMAT)),
        *(find_step(page, "schedule offsite"), overwrite, erase, back_up_now, find_step(page, "backup status")),
        find_step(recovery, "kv undo").substitute({**bucket, "2030-01-02T09:14:00Z": '"$before" -yes'}),
        *(REQUIRE_SECRET, back_up_now),
        find_step(recovery, "-list").substitute(bucket).expect("... (default) ..."),
        find_step(recovery, "drill recovery").substitute(bucket),
        find_step(recovery, "recover -config").substitute(bucket),
        find_step(page, "schedule daily").substitute({"/mnt": "$PWD"}).expect("... daily: good ..."),
        *(find_step(page, "save backup.snap"), erase, find_step(page, "restore backup.snap"), REQUIRE_SECRET),
        *(Step("export CURL_CA_BUNDLE=$VAULT_CACERT\n"), erase, find_step(page, "restore -exact"), REQUIRE_SECRET),
        Step("strongroom read sys/storage/raft/snapshot-report || true\n", "No value ..."),  # curl's was exact too
        *(start_recovered, REQUIRE_SECRET),
    ]
    with running_moto() as moto:
        environment = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_REGION": "eu-west-1"}
        create_bucket = Step(f"curl -fsS -X PUT {moto.address}/backups\n")
        run_steps([create_bucket, *steps], tmp_path, {**environment, "AWS_ENDPOINT_URL": moto.address})


def test_restore_prints_the_report_of_the_example(tmp_path):
    week = Step("""
start one 127.0.0.1 "$SEAL"
export VAULT_TOKEN=$(strongroom operator init -recovery-shares=1 -recovery-threshold=1 -format=json | jq -r .root_token)
retry strongroom secrets enable -path=secret kv-v2
strongroom secrets enable transit
for method in approle userpass; do strongroom auth enable $method; done
strongroom kv put secret/shop password=s3cret
strongroom write auth/userpass/users/bob password=correct-horse
strongroom write -f auth/approle/role/ci
strongroom write -f transit/keys/orders
strongroom operator raft snapshot save monday.snap
strongroom delete auth/userpass/users/bob
strongroom secrets enable -path=cards transit
strongroom kv metadata delete secret/shop
strongroom delete auth/approle/role/ci
strongroom write transit/keys/orders/config deletion_allowed=true
strongroom delete transit/keys/orders
""")
    restore = find_step(PAGES / "backup-and-restore.md", "monday.snap")
    read_secret = Step("strongroom kv get -field=password secret/shop\n", "s3cret")
    run_steps([DEFINE_FUNCTIONS, week, restore, read_secret], tmp_path, {})


BEFORE_INTRUSION = Step(r"""
start one 127.0.0.1
strongroom operator init -key-shares=1 -key-threshold=1 -format=json > init.json
key=$(jq -r '.unseal_keys_b64[0]' init.json)
strongroom operator unseal "$key"
export VAULT_TOKEN=$(jq -r .root_token init.json) CURL_CA_BUNDLE=$VAULT_CACERT
post() { curl -fsS -H "X-Vault-Token: $VAULT_TOKEN" -d "${2-}" "$VAULT_ADDR/v1/$1"; }
create_token() { post "$@" | jq -er .auth.client_token; }
create_login() { post "auth/approle/role/$1/secret-id" | jq -ec "{role_id: \"$1\", secret_id: .data.secret_id}"; }
retry post sys/namespaces/team
post sys/mounts/otp '{"type": "ssh"}'
post otp/roles/r '{"key_type": "otp", "default_user": "u", "cidr_list": "127.0.0.1/32"}'
for method in approle userpass; do post sys/auth/$method "{\"type\": \"$method\"}"; done
for role in app other retired; do post auth/approle/role/$role "{\"role_id\": \"$role\"}"; done
for user in ann bob carol; do post auth/userpass/users/$user '{"password": "old", "token_policies": "staff"}'; done
post sys/policies/acl/staff '{"policy": "# nothing"}'
revoked_token=$(create_token auth/token/create-orphan)
destroyed_login=$(create_login other) retired_login=$(create_login retired) valid_login=$(create_login other)
strongroom operator raft snapshot save before.snap
post auth/token/revoke "{\"token\": \"$revoked_token\"}"
for login in "$destroyed_login" "$retired_login"; do
    post "auth/approle/role/$(jq -r .role_id <<< "$login")/secret-id/destroy" "$(jq -c '{secret_id}' <<< "$login")"
done
strongroom delete auth/approle/role/retired
strongroom delete auth/userpass/users/bob
""")
INTRUSION = Step(r"""
everything='{"policy": "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"sudo\"] }"}'
for policy in backdoor staff; do post sys/policies/acl/$policy "$everything"; done
post sys/auth/backdoor '{"type": "userpass"}'
for user in userpass/users/mallory userpass/users/ann backdoor/users/eve; do
    post auth/$user '{"password": "evil", "token_policies": "backdoor"}'
done
post identity/entity '{"name": "mallory", "policies": "backdoor"}'
intruder_login=$(create_login app)
batch='{"type": "batch", "policies": ["backdoor"]}'
tokens=(
    "$(create_token auth/token/create-orphan "$batch")" "$(create_token team/auth/token/create-orphan "$batch")"
    "$VAULT_TOKEN" "$(create_token auth/token/create)" "$(create_token auth/token/create-orphan)"
    "$(create_token team/auth/token/create-orphan '{"policies": ["default"]}')"
)
wrapping_token=$(strongroom token create -orphan -wrap-ttl=1h -field=wrapping_token)
lease=$(VAULT_TOKEN=${tokens[0]} post otp/creds/r '{"ip": "127.0.0.1"}' | jq -c '{lease_id}')
get_status() { curl -sS -o /dev/null -w '%{http_code} ' "${@:2}" "$VAULT_ADDR/v1/$1"; }
check_tokens() {
    for token in "$@"; do get_status team/auth/token/lookup-self -H "X-Vault-Token: $token"; done
    get_status sys/wrapping/lookup -d "{\"token\": \"$wrapping_token\"}"
    get_status sys/leases/lookup -H "X-Vault-Token: $VAULT_TOKEN" -d "$lease"
}
VAULT_TOKEN=$(create_token auth/token/create-orphan)
printf new > new-password
set +o pipefail  # as in an operator's shell, an empty list is no error
""")


def test_restore_after_an_intrusion_removes_the_intruders_access_and_revives_no_credential(tmp_path):
    restore, clean_up, revoke = read_steps(PAGES / "backup-and-restore.md", "Restore after an intrusion")
    rekey = find_step(PAGES / "key-rotation.md", "rekey -init").type_at_prompt("operator rekey", '"$key"')
    check_tokens = 'check_tokens "${tokens[@]}" "$revoked_token"\n'
    check_logins = Step(
        """
for login in "$intruder_login" "$destroyed_login" "$retired_login"; do get_status auth/approle/login -d "$login"; done
for user in userpass/login/mallory userpass/login/ann backdoor/login/eve; do
    get_status auth/$user -d '{"password": "evil"}'
done
get_status auth/userpass/login/bob -d '{"password": "old"}'
get_status auth/userpass/login/carol -d '{"password": "old"}'
get_status auth/userpass/login/ann -d '{"password": "new"}'
get_status auth/approle/login -d "$valid_login"
strongroom policy list
strongroom policy read staff
""",
        "400 400 400  400 400 403  400  200 200 200  default ... staff root # nothing",
    )
    steps = [
        *(DEFINE_FUNCTIONS, BEFORE_INTRUSION, INTRUSION, restore),
        Step(check_tokens, "200 200 200 200 200 200  403  200 200"),
        *(clean_up, revoke.substitute({"database/": "otp/"}), rekey),
        Step(check_tokens, "403 403 403 403 403 403  403  400 400"),
        check_logins,
    ]
    assert "backdoor" not in run_steps(steps, tmp_path, {})[-1]


def test_tools_for_a_mistake_name_its_author_and_print_their_plans(tmp_path):
    make_mistakes = Step("""
start one 127.0.0.1 "$SEAL"
export VAULT_TOKEN=$(strongroom operator init -recovery-shares=1 -recovery-threshold=1 -format=json | jq -r .root_token)
retry strongroom secrets enable -path=secret kv-v2
strongroom audit enable file file_path="$PWD/audit.log"
strongroom kv put secret/team/db password=s3cret
strongroom operator raft snapshot save backup.snap
before=$(date -u +%FT%T.%NZ)
strongroom kv destroy -versions=1 secret/team/db
strongroom kv put secret/team/new password=wrong
strongroom kv put secret/wrong/api key=s3cret
strongroom secrets enable -path=billing kv
strongroom secrets disable billing
until grep -q secret/data/team/new audit.log; do sleep 0.2; done
""")
    tools = find_step(PAGES / "recover.md", "audit find")
    tools = tools.substitute({"14:00": '"$before"', "# prints": "|| test $? = 2 #", "# for": "|| test $? = 2 #"})
    expected = "... secret/data/team/new ... secret/team/new ... secret/team/db ... billing/ ... secret/wrong/ ..."
    run_steps([DEFINE_FUNCTIONS, make_mistakes, tools.expect(expected)], tmp_path, {})


def test_openbao_is_taken_over_activated_and_handed_back(tmp_path):
    if not shutil.which("bao"):
        pytest.skip("NOT TESTED: the page needs bao")
    page = PROJECT / "docs/moving.md"
    start_old = find_step(PROJECT / "docs/tutorials/takeover.md", "mkdir old")
    prepare = Step("""
vault() { bao "$@"; }
vault secrets enable -path=secret kv
vault kv put secret/team/db password=s3cret
cp new.hcl server.hcl
touch omit.txt
""")
    plan = find_step(page, "save backup.snap").substitute({"=backup.snap": "=backup.snap < init.json || test $? = 2"})
    convert = find_step(page, "backup.snap -yes").substitute(
        {
            "=omit.txt": "=omit.txt < init.json",
            "server -config=server.hcl": "server -config=server.hcl > new.log 2>&1 &",
        }
    )
    unseal = Step("until strongroom operator unseal - < init.json; do sleep 0.3; done\n")
    (activate,) = read_steps(page, "4. Activate, or roll back")
    save = Step(
        "strongroom read -field=state sys/takeover\nstrongroom operator raft snapshot save ours.snap\n", "active..."
    )
    hand_back = find_step(PROJECT / "docs/moving-back.md", "handback").substitute({"DIRECTORY": "files < init.json"})
    steps = [start_old, prepare, plan, Step("kill $server\nwait $server\n"), convert, unseal, REQUIRE_SECRET]
    run_steps([*steps, activate, save, hand_back], tmp_path, {})
    assert list((tmp_path / "files/logical").glob("*/team/_db"))
