"""The comparison of replicas, and the quarantine and repair of one that differs (ADR 0110)."""
