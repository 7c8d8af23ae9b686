"""Decoders for the encodings in the storage of Vault and OpenBao. Pure."""
