"""Namespaces: one set of components per tenant over a prefix of the store, and everything that crosses between them."""
