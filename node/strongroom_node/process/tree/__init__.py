"""The supervision of a program and its descendants, for `run` and the agent's `exec`.

See docs/design/clients.md#process-trees.
"""
