"""The API of a PKI mount: one module for each group of routes."""
