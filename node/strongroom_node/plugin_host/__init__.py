"""Runs plugins that were built with Vault's or OpenBao's Go SDK. Only `rpc.py` imports gRPC, when one starts."""
