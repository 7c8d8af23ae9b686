"""Audit devices, and the search of their logs."""
