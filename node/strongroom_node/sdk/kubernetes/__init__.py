"""The Kubernetes API, for the auth method and the secrets engine."""
