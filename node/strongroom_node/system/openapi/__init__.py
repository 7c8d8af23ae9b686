"""The OpenAPI document of a namespace."""
