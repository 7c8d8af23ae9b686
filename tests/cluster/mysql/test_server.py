"""Assessment of a MySQL server's variables for durability and fencing."""

import pytest

from strongroom_cluster.database.port import DatabaseUnsupported
from strongroom_cluster.mysql.server import VARIABLES, assess_server

SAFE = {
    "version": "8.0.36-log",
    "innodb_flush_log_at_trx_commit": "1",
    "log_bin": "ON",
    "sync_binlog": "1",
    "binlog_format": "ROW",
    "max_allowed_packet": "67108864",
    "read_only": "OFF",
}
GROUP = {"group_replication_group_name": "a", "group_replication_single_primary_mode": "ON"}
SEMISYNC = {"rpl_semi_sync_source_enabled": "ON", "rpl_semi_sync_source_timeout": "4294967295"}
OLD_SEMISYNC = {"rpl_semi_sync_master_enabled": "ON", "rpl_semi_sync_master_timeout": "4294967295"}


@pytest.mark.parametrize(
    ("changes", "are_reads_durable", "is_synchronous"),
    [
        ({}, True, False),
        ({"log_bin": "OFF", "sync_binlog": "0", "binlog_format": "STATEMENT"}, False, False),
        ({"version": "10.11.6-MariaDB", "innodb_flush_log_at_trx_commit": "3", "wsrep_on": "OFF"}, True, False),
        ({"wsrep_on": "ON", "wsrep_provider": "none"}, True, False),
        ({**SEMISYNC, "rpl_semi_sync_source_enabled": "OFF", "rpl_semi_sync_source_timeout": "1"}, True, False),
        (SEMISYNC, True, True),
        (OLD_SEMISYNC, True, True),
        (GROUP, True, True),
    ],
)
def test_safely_configured_server_gets_no_durability_warning(changes, are_reads_durable, is_synchronous):
    assert (SAFE | changes).keys() <= set(VARIABLES)
    profile = assess_server(SAFE | changes)
    assert (profile.durability_risks, profile.are_reads_durable, profile.is_synchronous) == (
        (),
        are_reads_durable,
        is_synchronous,
    )


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({"innodb_flush_log_at_trx_commit": "2"}, "innodb_flush_log_at_trx_commit = 2"),
        ({"sync_binlog": "0"}, "sync_binlog = 0"),
        ({**SEMISYNC, "rpl_semi_sync_source_timeout": "10000"}, "rpl_semi_sync_source_timeout = 10000"),
        ({**OLD_SEMISYNC, "rpl_semi_sync_master_timeout": "10000"}, "rpl_semi_sync_master_timeout = 10000"),
        ({**SEMISYNC, "rpl_semi_sync_source_wait_no_replica": "OFF"}, "rpl_semi_sync_source_wait_no_replica = OFF"),
        ({**OLD_SEMISYNC, "rpl_semi_sync_master_wait_no_slave": "OFF"}, "rpl_semi_sync_master_wait_no_slave = OFF"),
        ({**SEMISYNC, "log_bin": "OFF"}, "log_bin = OFF"),
    ],
)
def test_setting_that_can_lose_writes_is_reported(changes, name):
    assert changes.keys() <= set(VARIABLES)
    (risk,) = assess_server(SAFE | changes).durability_risks
    assert name in risk


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({"version": "5.7.44"}, "version 5.7.44"),
        ({"version": "10.5.1-MariaDB"}, "version 10.5.1"),
        ({"wsrep_on": "ON", "wsrep_provider": "/usr/lib/libgalera_smm.so"}, "wsrep_on"),
        ({**GROUP, "group_replication_single_primary_mode": "OFF"}, "group_replication_single_primary_mode"),
        ({"binlog_format": "STATEMENT"}, "binlog_format"),
        ({"max_allowed_packet": "1048576"}, "max_allowed_packet"),
    ],
)
def test_unsupported_server_version_or_replication_mode_is_rejected(changes, name):
    with pytest.raises(DatabaseUnsupported, match=name):
        assess_server(SAFE | changes)


@pytest.mark.parametrize("name", ["read_only", "innodb_read_only"])
def test_replica_is_detected_by_either_server_variable(name):
    assert name in VARIABLES
    assert not assess_server(SAFE | {name: "OFF"}).is_read_only
    assert assess_server(SAFE | {name: "ON"}).is_read_only
