"""Text formats of the CLI's output: tables, YAML, HCL and Go's `%v`."""
