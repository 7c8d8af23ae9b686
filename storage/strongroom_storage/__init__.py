"""Data at rest: storage backends, the barrier, and the cryptography of seals."""
