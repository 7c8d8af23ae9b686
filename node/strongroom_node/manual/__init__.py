"""Renders the packaged Markdown pages and the API declarations as the HTML manual (ADR 0086)."""
