"""Calls to AWS, for the aws engine and auth method, the seal and secret sync."""
