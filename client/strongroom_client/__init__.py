"""A client for Strongroom, Vault and OpenBao, shared by the CLI, the agent and applications."""
