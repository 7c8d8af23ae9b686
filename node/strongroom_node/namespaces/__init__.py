"""Namespaces: each tenant's own components and storage prefix, and the operations that span namespaces."""
