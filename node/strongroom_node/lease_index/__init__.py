"""The lease record and the index of due times, which both tokens and expiration write."""
