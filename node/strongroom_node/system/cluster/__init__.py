"""The cluster's membership, certificates, snapshots, failover drills and replication."""
