"""Runs plugins that were built with Vault's or OpenBao's Go SDK. gRPC is imported only when a plugin starts."""
