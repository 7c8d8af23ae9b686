"""`operator recover`: rebuild a cluster from its snapshots and its log archive, into an empty storage."""
