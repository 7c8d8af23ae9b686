"""The advice for a missing optional dependency."""


def format_install_hint(extra: str) -> str:
    """Tell the reader how to install an extra.

    The text has no `pip` argument, because pip would look up the bare name of this package on a public index.
    """
    return f'install the optional dependency group "{extra}" (see "Extras" in the manual\'s reference/installation)'
