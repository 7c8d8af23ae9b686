"""The seal and the barrier's keys: rotation, rekey, root token generation and seal change."""
