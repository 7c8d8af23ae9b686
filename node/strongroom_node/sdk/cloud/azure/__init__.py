"""Calls to Azure, for the azure engine and auth method, the seal and secret sync."""
