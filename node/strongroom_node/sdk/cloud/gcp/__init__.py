"""Calls to GCP, for the gcp engine and auth method, the seal and secret sync."""
