"""The certificate that identifies this node to its peers."""

from collections.abc import Callable

from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_node.ha.cluster_ca import ClusterCAStore


class NodeCertificate:
    """This node's certificate, issued by the cluster's CA.

    `apply_credentials` is called with each new certificate, so that peer connections use it.
    """

    def __init__(
        self,
        ca_store: ClusterCAStore,
        node_id: str,
        apply_credentials: Callable[[NodeCredentials], None],
    ) -> None:
        """Start without a certificate; `renew` issues the first."""
        self._ca_store = ca_store
        self._node_id = node_id
        self._apply_credentials = apply_credentials
        self._ca_index = -1  # log index of the CA record when the certificate was issued
        self.is_issued = False

    def invalidate(self) -> None:
        """Force the next `renew` to issue a certificate, because the CA record may differ at the same log index."""
        self._ca_index = -1

    def renew(self) -> bool:
        """Issue a certificate if there is none or the CAs have changed, and return whether one was issued.

        An error from `apply_credentials` propagates, and the next call retries.
        """
        index = self._ca_store.index
        if index == self._ca_index:
            return False
        credentials = self._ca_store.issue_credentials(self._node_id)
        if credentials is None:
            return False
        self._apply_credentials(credentials)
        self._ca_index = index
        self.is_issued = True
        return True
