"""The checks that a node passes before its log starts."""
