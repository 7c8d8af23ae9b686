"""The Content Security Policy of raw responses. `http/response.py` adds it to each."""

from typing import Final

CSP_HEADER: Final = "Content-Security-Policy"
SANDBOX: Final = "sandbox"
SANDBOX_WITH_FORMS: Final = "sandbox allow-forms"
"""The policy that a built-in page declares if it has a form."""
