"""Data formats, written byte for byte as the Go libraries in Vault's agent write them."""
