"""One module for each kind of HSM or KMS. `external_keys/registry.py` lists them."""
