"""Generates the manual's reference pages from the product's declarations, and builds its site."""
