"""The parts of `run`, which starts a program with secrets in its environment.

See docs/design/clients.md#running-a-program.
"""
