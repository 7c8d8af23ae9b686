"""Decoders for the encodings in the storage of Vault and OpenBao. No I/O."""
