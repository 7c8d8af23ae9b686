# The part of Patroni's configuration that a cluster with `storage "postgresql"` depends on.
bootstrap:
  dcs:
    # A write is acknowledged once a standby has it, and that standby is the one that is promoted. With `quorum`, another
    # standby could still confirm an old primary, which would then serve stale reads.
    synchronous_mode: true
    # Without a synchronous standby, writes block instead of being stored on only one disk.
    synchronous_mode_strict: true
    # A replica that lacks acknowledged writes must not be promoted.
    maximum_lag_on_failover: 0
    postgresql:
      parameters:
        synchronous_commit: "on"
        fsync: "on"
        tcp_keepalives_idle: 10
        tcp_keepalives_interval: 5
        tcp_keepalives_count: 3
