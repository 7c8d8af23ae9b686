"""A fake GCP on loopback. Every URL, query, request and response is validated against Google's discovery documents.

    with running_gcp(monkeypatch) as gcp:
        account = gcp.iam.add_account("vault", permissions=["iam.serviceAccounts.get"])
        key_file = gcp.iam.add_key(account).file

A service is a class whose methods are marked with `@handles(METHOD_ID)`; `FakeGCP.add_service` registers it.
"""

from support.fakes.gcp.cloud import FakeGCP, build_google_environment, running_gcp
from support.fakes.gcp.discovery import PROJECT, build_error, handles

__all__ = ["PROJECT", "FakeGCP", "build_error", "build_google_environment", "handles", "running_gcp"]
