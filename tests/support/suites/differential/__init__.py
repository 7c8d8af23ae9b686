"""A differential test of configuration and role paths: the same requests go to Vault and to Strongroom.

    cd tests && ../.venv/bin/python -m support.suites.differential AREA [PATH_GLOB] [--all]

This prints the differences that the area's `EXPECTED` does not explain, or with `--all` every one.
`tests/interop/test_differential.py` runs every area in `areas/`.
"""
