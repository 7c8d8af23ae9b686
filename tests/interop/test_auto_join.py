"""Three nodes find each other through a real Kubernetes API server. The test does the kubelet's work."""

import secrets
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from support.fakes.kubernetes import build_pod, write_kubeconfig
from support.harness.clusters.cluster import PATIENT, Cluster
from support.samples.self_init import ADMINISTRATOR, ENVIRONMENT
from support.servers.real_services import running_kubernetes

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def kubernetes():
    with running_kubernetes() as running:
        yield running


class PodCluster(Cluster):
    """The nodes of a StatefulSet, whose only `retry_join` is `auto_join`."""

    def __init__(self, folder, kubernetes):
        super().__init__(folder, extra="workers = 0\n", environment=ENVIRONMENT | PATIENT)
        self.kubernetes = kubernetes
        self.namespace = namespace = f"test-{secrets.token_hex(4)}"
        kubernetes.create("/api/v1/namespaces", namespace)
        token = kubernetes.create_account(namespace, "default")
        kubernetes.grant(namespace, "default", "list", "pods")
        kubernetes.grant(namespace, "default", "get", "statefulsets", "apps")
        write_kubeconfig(folder / "kubeconfig", kubernetes.address, kubernetes.ca_pem, token=token)
        template = {"metadata": {"labels": {"app": "vault"}}, "spec": build_pod("")["spec"]}
        spec = {"replicas": 3, "selector": {"matchLabels": {"app": "vault"}}, "template": template}
        kubernetes.create(f"/apis/apps/v1/namespaces/{namespace}/statefulsets", "vault", spec=spec)

    def configuration(self, node, *, joins=True):
        query = f"provider=k8s kubeconfig={self.folder}/kubeconfig namespace={self.namespace}"
        query += r" label_selector=\"app in (vault)\" field_selector=\"status.phase=Running\""
        stanza = f'retry_join {{\n auto_join = "{query}"\n auto_join_scheme = "http"\n}}\n' if joins else ""
        return super().configuration(node, joins=False).replace("  node_id", f"{stanza}  node_id")

    def start_pod(self, node):
        pods = f"/api/v1/namespaces/{self.namespace}/pods"
        pod = build_pod(node.name, node.port, owner="StatefulSet")
        created = self.kubernetes.create(pods, node.name, pod["metadata"], spec=pod["spec"])
        status = created["status"] | pod["status"]
        assert self.kubernetes.call("PUT", f"{pods}/{node.name}/status", created | {"status": status})[0] == 200
        self.start(node)


@pytest.mark.parametrize("stanza_count", [0, 1, 3])
def test_pods_form_exactly_one_cluster(tmp_path, kubernetes, stanza_count):
    with closing(PodCluster(tmp_path, kubernetes)) as cluster:
        first, second, third = cluster
        for node in list(cluster)[:stanza_count]:
            node.extra = ADMINISTRATOR
        with ThreadPoolExecutor() as threads:
            list(threads.map(cluster.start_pod, [first, second]))
        if stanza_count:
            reason = "only 2 of the 3 pods"
            cluster.wait(lambda: reason in str(first.request("GET", "sys/seal-status").body), reason)
        else:
            assert first.request("PUT", "sys/init", {"recovery_shares": 1, "recovery_threshold": 1}).status == 200
        cluster.start_pod(third)
        cluster.wait(lambda: all(cluster.health(node) in {200, 429} for node in cluster), "all nodes serve")
        assert len({node.request("GET", "sys/seal-status").body["cluster_id"] for node in cluster}) == 1
        assert sum("running the initialize requests" in node.log for node in cluster) == min(stanza_count, 1)
