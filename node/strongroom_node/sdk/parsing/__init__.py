"""Parsing and formatting of the values in requests and settings. Does no I/O."""
