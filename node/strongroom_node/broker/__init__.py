"""The credential broker: an HTTPS proxy that adds a key to a program's requests, so that the program never has it.

    program -> listener -> caller -> interceptor -> relay -> pool -> API
                                         |
                                     sources -> server_api -> the server: the decision, and the key

`local.py` is the broker of `strongroom run`, and `shared.py` that of `strongroom proxy`. With `run -broker=URL`, the
first passes its tunnels to the second through `remote.py`. `aws.py` serves `run -aws` from the same sources.

What may be sent where is decided without I/O, in `config.py`, `targets.py`, `headers.py` and `masking.py`,
and when a short-lived credential is replaced in `rotation.py`.

The package runs on Windows and macOS too, so it imports neither structlog nor, before it needs a CA, cryptography.
"""
