"""The continuous, encrypted archive of the log: its format, its writer and its reader (ADR 0078)."""
