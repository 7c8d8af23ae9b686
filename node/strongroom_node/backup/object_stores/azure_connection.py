"""Parse an Azure Storage connection string as Azure's libraries do. No I/O."""

from dataclasses import dataclass, field
from typing import Final
from urllib.parse import SplitResult, urlsplit

from strongroom_node.sdk.errors import BadRequest

EMULATOR_URL: Final = "http://127.0.0.1:10000"
_EMULATOR_ACCOUNT: Final = "devstoreaccount1"
_EMULATOR_KEY: Final = "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw=="
"""The published key of every emulator's default account."""


@dataclass(frozen=True, slots=True)
class AzureConnection:
    """The settings of a connection string for Blob Storage. An absent one is empty."""

    account: str = ""
    endpoint: str = ""
    suffix: str = ""
    account_key: str = field(default="", repr=False)
    sas_token: str = field(default="", repr=False)


def parse_connection_string(text: str) -> AzureConnection:
    """Parse the string, also in the quotes that an environment file leaves. Raises BadRequest, which quotes nothing."""
    pairs = (part.partition("=") for part in text.strip("\ufeff\"' \t\r\n").split(";"))
    settings = {name.strip().lower(): value.strip() for name, _, value in pairs}
    if settings.get("usedevelopmentstorage", "").lower() == "true":
        emulator_endpoint = f"{EMULATOR_URL}/{_EMULATOR_ACCOUNT}"
        defaults = {"accountname": _EMULATOR_ACCOUNT, "accountkey": _EMULATOR_KEY, "blobendpoint": emulator_endpoint}
        settings = defaults | settings
    endpoint, _, query = settings.get("blobendpoint", "").partition("?")  # errors and logs name the endpoint
    return AzureConnection(
        account=settings.get("accountname", ""),
        endpoint=endpoint and _split_endpoint(endpoint).geturl().rstrip("/"),
        suffix=settings.get("endpointsuffix", ""),
        account_key=settings.get("accountkey", ""),
        sas_token=settings.get("sharedaccesssignature") or query,
    )


def find_endpoint_account(endpoint: str) -> str:
    """Return the account in Azure's host name or an emulator's path, or "" for a custom domain. Raises BadRequest."""
    url = _split_endpoint(endpoint)
    if ".blob." in (host := url.hostname or ""):
        return host.partition(".")[0].removesuffix("-secondary")
    return url.path.strip("/").partition("/")[0]


def _split_endpoint(endpoint: str) -> SplitResult:
    try:
        return urlsplit(endpoint if "://" in endpoint else f"https://{endpoint}")
    except ValueError:
        raise BadRequest("the storage account's blob endpoint is not a URL") from None
