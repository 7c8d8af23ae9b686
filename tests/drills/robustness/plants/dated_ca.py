"""A bug of 0.6.0, put back: a node rotates and dates the cluster CA by its system clock, and its peers check the date."""

import datetime as dt
import time
from unittest.mock import patch

from strongroom_cluster.tls import certificates, credentials
from strongroom_node.ha import cluster_ca

create_store = cluster_ca.ClusterCAStore.__init__


def generate_dated_ca() -> certificates.ClusterCA:
    with patch.object(certificates, "_NOT_BEFORE", dt.datetime.now(dt.UTC) - dt.timedelta(days=1)):
        return certificates.generate_ca()


patch.object(
    cluster_ca.ClusterCAStore, "__init__", lambda self, barrier, *_: create_store(self, barrier, time.time)
).start()
patch.object(cluster_ca, "generate_ca", generate_dated_ca).start()
patch.object(cluster_ca, "_FUTURE_SECONDS_MAX", float("inf")).start()
patch.object(credentials, "_VERIFY_NO_CHECK_TIME", 0).start()
