"""The conversion of a newer snapshot for a running cluster on hold, in a child process of its active node."""
