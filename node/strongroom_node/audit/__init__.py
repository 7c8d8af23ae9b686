"""Audit logging of every request and response.

`broker` builds the entries (`entry`, `hashing`), `writer` stores them durably in the `spool`, and `delivery` sends them
to each device (`sink`, `devices/`). `chain` and `anchors` make the records tamper-evident. `manager` starts and stops
these components.
"""
