"""Usage counters: which caller sent how many requests to which path."""
