"""The path patterns of rules: how one matches, and an index of many."""
