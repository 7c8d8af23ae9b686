"""A real systemd runs the shipped units and `strongroom-diagnose`, on a generated cluster of one host."""

import pytest
from support.harness.manual import PROJECT, find_step, read_steps
from support.servers import released
from support.servers.hosts.network import running_network
from support.servers.hosts.virtual_environment import boot_with_virtual_environment

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

DROP_IN = "/etc/systemd/system/strongroom.service.d/test.conf"
WATCHDOG_SECONDS = 15
SHORT_WATCHDOG = f"Environment=STRONGROOM_WATCHDOG_SECONDS={WATCHDOG_SECONDS}"
OUTLAST_WATCHDOG = f"sleep {WATCHDOG_SECONDS + 5}"


@pytest.fixture(scope="module")
def installed_host(tmp_path_factory):
    """Provide a node that has initialized itself, and the source of release 0.6.0 in /opt/previous."""
    with running_network() as network:
        host = boot_with_virtual_environment(network, "one.example.com", commit=None)
        host.upload(
            released.unpack(tmp_path_factory.mktemp("previous"), released.RELEASE_COMMITS["0.6.0"]).parent,
            "/opt/previous",
        )
        host.path("/root/seal.hcl").write_text(f'seal "static" {{ current_key_id = "1", current_key = "{"ab" * 32}" }}')
        host.run("""
            chmod -R a+rX /opt/previous
            /opt/strongroom/bin/strongroom operator new-cluster -out=cluster -seal-config=seal.hcl -initialize one.example.com
            sh cluster/one.example.com/install.sh
            export VAULT_ADDR=https://one.example.com:8200 VAULT_CACERT=/root/cluster/ca.pem
        """)
        host.wait("strongroom login -no-print -method=userpass username=admin password=@cluster/admin-password")
        yield host


@pytest.fixture
def host(installed_host):
    configure(installed_host)
    return installed_host


def configure(host, unit="", config=""):
    host.path(DROP_IN).parent.mkdir(exist_ok=True)
    host.path(DROP_IN).write_text(f"[Service]\n{unit}\n")
    host.path("/etc/strongroom/site.hcl").write_text(config)
    host.run("chmod 0644 /etc/strongroom/site.hcl; systemctl daemon-reload")


def show(host, name, unit="strongroom"):
    return host.run(f"systemctl show --value -p {name} {unit}").strip()


def wait_for_status(host, status):
    host.wait(f"systemctl show --value -p StatusText strongroom | grep -x '{status}'")


def restart(host):
    host.run("systemctl restart strongroom")
    wait_for_status(host, "active")
    return show(host, "MainPID")


def diagnose(host):
    code, output = host.try_run(find_step(PROJECT / "docs/operations/configure.md", "strongroom-diagnose").commands)
    assert "diagnose" not in host.run("ls /run/systemd/system")
    return code, " ".join(output.split())


@pytest.mark.parametrize(
    ("config", "setting", "remedy"),
    [
        ('audit "file" "own" { options { file_path = "/srv/own/log" } }', "ReadWritePaths", "ReadWritePaths=/srv/own"),
        ('pid_file = "/srv/own/pid"', "ReadWritePaths", "ReadWritePaths=/mnt \\\n# comment\n  /srv/own"),
        ('listener "unix" { address = "/srv/own/socket" }', "ReadWritePaths", "ProtectSystem=full"),
        ('log_file = "/home/own/log"', "ProtectHome", "ProtectHome=false\nReadWritePaths=/home/own"),
        (
            'listener "tcp" { address = "127.0.0.1:443", tls_disable = true }',
            "AmbientCapabilities",
            "AmbientCapabilities=CAP_NET_BIND_SERVICE\nCapabilityBoundingSet=CAP_NET_BIND_SERVICE",
        ),
    ],
    ids=["audit", "pid", "socket", "home", "port"],
)
def test_diagnose_and_server_name_the_restriction_and_accept_a_drop_in(host, config, setting, remedy):
    host.run("install -d -o strongroom /srv/own /home/own")
    config += '\naudit_file_dirs = ["/var/log/strongroom", "/srv/own"]' * config.startswith("audit")
    configure(host, "Restart=no", config)
    code, output = diagnose(host)
    assert (code, setting in output) == (1, True), output
    assert host.try_run("systemctl restart strongroom")[0]
    host.wait(f"journalctl -p err _PID={show(host, 'ExecMainPID')} | grep {setting}")
    configure(host, remedy, config)
    code, output = diagnose(host)
    assert code in {0, 2}, output
    restart(host)


def test_diagnose_uses_the_units_command_and_does_not_disturb_the_server(host):
    configure(host, config='pid_file = "/run/strongroom/pid"')
    pid = restart(host)
    command = "/opt/strongroom/bin/strongroom server -config %E/other.hcl"
    configure(host, f"ExecStartPre=/bin/false\nStandardOutput=null\nExecStart=\nExecStart={command}")
    code, output = diagnose(host)
    assert (code, "/etc/other.hcl" in output) == (1, True), output
    assert host.run("cat /run/strongroom/pid").strip() == show(host, "MainPID") == pid


def test_diagnose_that_cannot_write_its_unit_fails_instead_of_reporting_warnings(host):
    code, output = host.try_run("(trap '' XFSZ; ulimit -f 0; strongroom-diagnose) 2>&1 | cat")
    assert (code, "File too large" in output) == (1, True), output


def test_status_and_journal_report_a_failed_reload_until_one_succeeds(host):
    pid = restart(host)
    host.run("cp cluster/ca.pem /etc/strongroom/tls.pem; systemctl reload strongroom")
    try:
        wait_for_status(host, "active; certificate was not reloaded: .*does not match.*")
    finally:
        host.run("cp cluster/one.example.com/tls.pem /etc/strongroom")
    host.wait(f"journalctl -o cat -p err _PID={pid} | grep '^2.*certificate was not reloaded'")
    assert "[INFO]" not in host.run(f"journalctl -p warning _PID={pid}")
    for config, status in (
        ("ui = {", "active; .*configuration was not reloaded: .*site.hcl.*"),
        ('cluster_name = "other"', "active; restart needed for cluster_name"),
        ("", "active"),
    ):
        configure(host, config=config)
        host.run("systemctl reload strongroom")
        wait_for_status(host, status)


def test_worker_is_the_first_victim_of_a_memory_shortage_and_its_death_does_not_stop_the_node(host):
    """The hosts have no memory controller, so this sends the kernel's signal itself."""
    configure(host, config="workers = 1")
    pid = restart(host)
    worker = f"$(pgrep -P {pid} -f strongroom_node.workers)"
    host.wait(f"grep -x 1000 /proc/{worker}/oom_score_adj")
    assert int(host.run(f"cat /proc/{pid}/oom_score_adj")) < 1000
    host.run(f"export victim={worker}; kill -KILL $victim")
    host.wait(f"[ {worker} -ne $victim ]")
    assert (show(host, "OOMPolicy"), show(host, "MainPID")) == ("continue", pid)


def test_watchdog_spares_a_long_restore_and_a_sealed_node_but_restarts_a_hung_one(host):
    configure(host, SHORT_WATCHDOG)
    pid = restart(host)
    host.run(f"""
        strongroom operator raft snapshot save saved.snap
        {{ head -c 1000 saved.snap; {OUTLAST_WATCHDOG}; tail -c +1001 saved.snap; }} | curl -sS --fail-with-body \\
            --cacert $VAULT_CACERT -H "X-Vault-Token: $(cat .vault-token)" -T - $VAULT_ADDR/v1/sys/storage/raft/snapshot
        strongroom operator seal
        {OUTLAST_WATCHDOG}
    """)
    assert (show(host, "StatusText"), show(host, "MainPID")) == ("sealed", pid)
    host.run(f"kill -STOP {pid}")
    wait_for_status(host, "active")
    assert show(host, "MainPID") != pid
    assert "Watchdog timeout" in host.run("journalctl -u strongroom")


def test_watchdog_of_the_previous_process_spares_a_slow_start_and_a_rollback(host):
    configure(host, SHORT_WATCHDOG)
    restart(host)
    host.path("/etc/previous.hcl").write_text(
        'storage "inmem" {}\nlistener "tcp" { address = "127.0.0.1:8200", tls_disable = true }'
    )
    paths = ":".join(f"/opt/previous/{layer}" for layer in released.LAYERS)
    command = f"sh -c '{OUTLAST_WATCHDOG}; PYTHONPATH={paths} exec strongroom server -config=/etc/previous.hcl'"
    configure(host, f"{SHORT_WATCHDOG}\nExecStart=\nExecStart={command}")
    host.run(f"chmod 0644 /etc/previous.hcl; systemctl restart strongroom; {OUTLAST_WATCHDOG}")
    assert (show(host, "SubState"), show(host, "NRestarts")) == ("running", "0")
    assert not show(host, "StatusText"), "this is not a release without keep-alive messages"


def test_backup_timer_works_as_printed_and_retries_without_accumulating_snapshots(host):
    restart(host)
    host.run("strongroom deploy-files")
    for step in read_steps(PROJECT / "docs/operations/backup-and-restore.md"):
        if "strongroom-backup.timer" in step.commands:
            host.run_step(step)
    check_success = "grep ^strongroom_backup_success_time /var/lib/prometheus/node-exporter/strongroom.prom"
    host.run(f"{check_success}; cmp /var/lib/strongroom-backup/*.snap /mnt/backups/strongroom/*.snap")
    host.run("rm /var/lib/prometheus/node-exporter/*; chmod 0 /mnt/backups/strongroom")
    assert host.try_run("timeout 100 systemctl restart strongroom-backup")[0] == 1
    host.run("""
        printf '[Service]\\nRestartSec=3\\n' | install -D -m 0644 /dev/stdin /etc/systemd/system/strongroom-backup.service.d/test.conf
        systemctl daemon-reload
    """)
    host.wait("[ $(systemctl show --value -p NRestarts strongroom-backup) -ge 2 ]")
    host.run("chmod 0700 /mnt/backups/strongroom")
    host.wait(check_success)
    _, *retried = host.run("ls /var/lib/strongroom-backup").split()
    assert len(retried) == len({name.partition("T")[0] for name in retried}) > 0
