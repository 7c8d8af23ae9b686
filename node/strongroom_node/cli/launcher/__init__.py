"""The parts of `run`, which starts a program with secrets in its environment (ADR 0087)."""
