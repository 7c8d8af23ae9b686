"""Audit logging of every request and response.

`broker` builds the entries (`entry`, `hashing`), `writer` stores them durably in the `spool`, and one `feeder` per
device delivers them (`sink`, `devices/`). `chain` and `anchors` make the records tamper-evident. `auditing` starts and
stops these components.
"""
