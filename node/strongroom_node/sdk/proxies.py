"""Proxy selection for extensions. The implementation is shared with the client."""

from strongroom_client.transports.proxies import Address, select_proxy

__all__ = ["Address", "proxy_for", "select_proxy"]

proxy_for = select_proxy
