"""Logs and metrics for operators. Audit records serve as evidence and are in the `audit` package."""
