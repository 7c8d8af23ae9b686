"""`operator import`: copy data and configuration from another server through its API."""
