"""Watches: long-polling requests that return when a record changes."""
