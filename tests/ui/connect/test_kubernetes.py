"""The guide for Kubernetes: its manifests on a real API server."""

import json
import os
from functools import partial

import yaml
from support.servers.conda import find_program
from support.servers.real_services import ADMIN_TOKEN, running_kubernetes, wait_until

NAMESPACE = "customer-identity-production-europe-west"
ACCOUNT = "2048"  # a number, unless the manifests quote it


def apply(cluster, manifest):
    for document in yaml.safe_load_all(manifest):
        namespace = document["metadata"].get("namespace")
        prefix = f"/api/v1/namespaces/{namespace}" if namespace else f"/apis/{document['apiVersion']}"
        status, body = cluster.call("POST", f"{prefix}/{document['kind'].lower()}s?fieldValidation=Strict", document)
        assert status == 201, body


def create_token(cluster, namespace, account, *audiences):
    path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token"
    return cluster.create(path, account, spec={"audiences": audiences})["status"]["token"]


def configure_kubectl(guide, cluster, directory):
    """Return a function that runs commands in the shell of the cluster's administrator."""
    run = partial(
        guide.run_command,
        PATH=f"{find_program('kubectl', 'kubectl').parent}:{os.environ['PATH']}",
        KUBECONFIG=str(directory / "kubeconfig"),
    )
    (directory / "cluster.pem").write_text(cluster.ca_pem)
    run(f"""kubectl config set-cluster test --server={cluster.address} --certificate-authority=cluster.pem
        kubectl config set-credentials admin --token={ADMIN_TOKEN}
        kubectl config set-context test --cluster=test --user=admin
        kubectl config use-context test""")
    return run


def run_test(guide, token, *texts):
    guide.fill({"Service account token": token})
    guide.tab.click("Test login")
    guide.expect_result(*texts)


def check_second_run(guide, cluster, first_token):
    """Add another account, which cannot renew for long, nor at all once it is deleted."""
    guide.run_again("kubernetes?mount=europe")
    guide.fill({"Kubernetes namespace": NAMESPACE, "Service account": "mail", "Secret or folder in secret/": "mail"})
    guide.fill({"Role name": "mail"})
    guide.advance("Save role", "Pod")
    apply(cluster, guide.read_snippet("Apply this manifest"))
    assert guide.api.send("POST", "auth/europe/login", {"role": "mail", "jwt": first_token})[0] == 403
    token = create_token(cluster, NAMESPACE, "mail", "strongroom")
    auth = guide.api.write("auth/europe/login", role="mail", jwt=token)["auth"]
    assert auth["policies"] == ["default", "europe-mail"]
    renewal = {"token": auth["client_token"], "increment": "700h"}
    assert guide.api.write("auth/token/renew", **renewal)["auth"]["lease_duration"] <= 24 * 3600
    assert cluster.call("DELETE", f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts/mail")[0] == 200
    # Only the reviewer's lookup gives this error, and it does not depend on the login's JWT.
    assert "service account no longer exists" in str(guide.api.send("POST", "auth/token/renew", renewal))


def test_a_service_account_gets_access_and_mistakes_say_what_to_change(guide, tmp_path):
    guide.open("kubernetes?mount=europe")
    with running_kubernetes() as cluster:
        wait_until(lambda: cluster.call("GET", "/api/v1/namespaces/kube-system")[0] == 200)
        cluster.create("/api/v1/namespaces", NAMESPACE)
        kubectl = configure_kubectl(guide, cluster, tmp_path)
        manifest = guide.read_snippet("Save this manifest")
        (tmp_path / "reviewer.yaml").write_text(manifest)
        commands = guide.read_snippet("Run these commands")
        kubectl(commands.splitlines()[0])
        # No controller runs that would fill the manifest's Secret.
        reviewer = create_token(cluster, "kube-system", "strongroom-reviewer")
        patch = json.dumps({"stringData": {"ca.crt": cluster.ca_pem, "token": reviewer}})
        kubectl(f"kubectl -n kube-system patch secret strongroom-reviewer -p '{patch}'")
        guide.fill({"3. Paste their output": kubectl(commands)})
        binding = manifest.split("---\n")[-1]
        kubectl(f"kubectl delete clusterrolebinding {yaml.safe_load(binding)['metadata']['name']}")
        guide.tab.expect_text("Found the address, the CA certificate, and the token.")
        guide.check_page("cluster")
        guide.advance("Continue", "Access")
        guide.fill({"Kubernetes namespace": "*", "Service account": ACCOUNT, "Secret or folder in secret/": "orders"})
        guide.expect_error("Save role", "Enter one namespace")
        guide.fill({"Kubernetes namespace": NAMESPACE})
        guide.advance("Save role", "Pod")
        guide.check_page("pod")
        apply(cluster, guide.read_snippet("Apply this manifest"))
        spec = yaml.safe_load(guide.read_snippet("pod's spec"))
        spec["containers"][0]["image"] = "orders"
        cluster.create(f"/api/v1/namespaces/{NAMESPACE}/pods?fieldValidation=Strict", "orders", spec=spec)
        audience = spec["volumes"][0]["projected"]["sources"][0]["serviceAccountToken"]["audience"]
        token_directory = spec["containers"][0]["volumeMounts"][0]["mountPath"]
        login = guide.read_snippet("Log in from the pod").replace(token_directory, str(tmp_path))
        guide.advance("Continue", "Test")

        token = kubectl(guide.read_snippet("Create a token")).strip()
        run_test(guide, create_token(cluster, NAMESPACE, ACCOUNT), "audience (aud) is not the role's", "projected")
        run_test(guide, token, "denied `create` on tokenreviews", "ClusterRoleBinding")
        other = create_token(cluster, "kube-system", "strongroom-reviewer", audience)
        run_test(guide, other, 'does not allow the service account "strongroom-reviewer"', "serviceAccountName")
        apply(cluster, binding)
        review = {"spec": {"token": token}}
        reviews = "/apis/authentication.k8s.io/v1/tokenreviews"
        wait_until(lambda: cluster.call("POST", reviews, review, reviewer)[0] == 201)
        run_test(guide, token, "The login works", "secret/data/ordersread", NAMESPACE)
        guide.check_page("success")
        (tmp_path / "token").write_text(create_token(cluster, NAMESPACE, ACCOUNT, audience))
        pod_token = guide.run_command(login, VAULT_ADDR="").strip()
        assert guide.api.write("auth/token/lookup", token=pod_token)["data"]["path"] == "auth/europe/login"
        check_second_run(guide, cluster, token)
