"""Renders the packaged Markdown pages and the API declarations as the HTML manual.

See docs/design/structure.md#the-built-in-manual.
"""
