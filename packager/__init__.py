"""Build the release packages: one tree with its own Python, as a .deb and a tarball (docs/design/clients.md#packages).

This package uses only the standard library, because the image's build stage has nothing else.
"""
