"""Parse, build and sign X.509 certificates, CSRs and CRLs. No storage and no I/O."""
