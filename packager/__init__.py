"""Build the release packages: one tree with its own Python, as a .deb and a tarball (ADR 0128).

This package uses only the standard library, because the image's build stage has nothing else.
"""
