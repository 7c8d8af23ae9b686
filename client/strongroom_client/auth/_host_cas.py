"""Make the clouds' optional libraries trust the host's CAs, in addition to the bundles that they ship.

A bundle that the operator configures, such as `REQUESTS_CA_BUNDLE`, remains the only source of trust.
"""

import os
import ssl
from contextlib import closing
from typing import Any

from strongroom_client.common.tls import Verification, create_client_context


def create_requests_session() -> Any:
    """Create a session of `requests`, for the libraries of Google and Azure. The caller closes it."""
    from requests import Session  # noqa: PLC0415  -- optional
    from requests.adapters import HTTPAdapter  # noqa: PLC0415

    class HostCAAdapter(HTTPAdapter):
        # This needs requests 2.32.5. Older releases do not call the method, or omit their own CAs from the context.
        def build_connection_pool_key_attributes(self, request: Any, verify: Any, cert: Any = None) -> Any:
            host, options = super().build_connection_pool_key_attributes(request, verify, cert)
            if verify:  # urllib3's own context is too strict for many corporate CAs; it loads a bundle into ours
                options["ssl_context"] = create_client_context(Verification.FULL, has_own_cas=verify is not True)
            return host, options

    session = Session()
    session.mount("https://", HostCAAdapter())
    return session


def create_botocore_session() -> Any:
    """Create a session of botocore, for finding credentials. Raises BotoCoreError."""
    from botocore.httpsession import URLLib3Session  # noqa: PLC0415  -- optional
    from botocore.session import get_session  # noqa: PLC0415
    from botocore.utils import get_environ_proxies  # noqa: PLC0415

    class HostCATransport(URLLib3Session):  # type: ignore[misc]  # the SDK has no annotations
        def _get_ssl_context(self) -> ssl.SSLContext:
            context: ssl.SSLContext = super()._get_ssl_context()
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Go, a trusted CA need not be a root
            if not bundle:
                context.load_default_certs()
            return context

    def send_request(request: Any, **_event: object) -> Any:
        with closing(HostCATransport(verify=bundle or True, proxies=get_environ_proxies(request.url))) as transport:
            return transport.send(request)

    session = get_session()
    bundle = session.get_config_variable("ca_bundle") or os.environ.get("REQUESTS_CA_BUNDLE")
    session.register("before-send", send_request)  # botocore has no option that selects a transport
    return session
