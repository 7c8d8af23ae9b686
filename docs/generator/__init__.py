"""Generates the manual's reference pages from the product's declarations, and checks and writes its site."""
