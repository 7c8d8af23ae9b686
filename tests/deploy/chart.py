"""Run the pods of the chart `hashicorp/vault` in the image, from start to stop hook, and print the results.

    unshare --mount --net --pid --fork --kill-child --mount-proc chart.py IMAGE_ROOT FOLDER

FOLDER has `manifests.yml`, as `helm template` printed it, and `environment.json`, the image's.
"""

import json
import re
import sys
import time
from ipaddress import ip_address
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from cryptography import x509
from support.samples.certificates import SERVER, SampleCA
from support.servers.databases.postgres import running_postgres
from support.servers.helm.pod_labels import ACCOUNT_TOKEN, serve_pod_labels
from support.servers.pods import GATEWAY, Manifests, Pod, make_network

WAIT_SECONDS_MAX = 120
API_PORT = 6443
ADMIN_PASSWORD = "first-password"
# These match the values files.
NAMES = ["vault", "vault-active", *(f"vault-{number}.vault-internal" for number in range(3))]
LABELS = {}


def serve_api(ca, folder):
    issued = ca.issue("kubernetes", names=[x509.IPAddress(ip_address(GATEWAY))], usages=(SERVER,))
    (folder / "api.pem").write_text(issued.pem + issued.key_pem)
    serve_pod_labels((GATEWAY, API_PORT), folder / "api.pem", LABELS)


def wait(true, what, pods):
    ends = time.monotonic() + WAIT_SECONDS_MAX
    while not true():
        if time.monotonic() > ends:
            sys.exit(f"never: {what}\n" + "\n".join(f"{pod.name}:\n{pod.log[-3000:]}" for pod in pods))
        time.sleep(0.2)
    print(what, flush=True)


def asked(pod, *words):
    done = pod.run("vault", *words)
    assert done.returncode == 0, (pod.name, words[0], done.stderr)
    return done.stdout


def active(manifests):
    """Return the pods that the service `vault-active` selects."""
    wanted = manifests.find("Service", "vault-active")["spec"]["selector"]
    common = manifests.set["spec"]["template"]["metadata"]["labels"]
    return [name for name, own in LABELS.items() if wanted.items() <= {**common, **own}.items()]


def status(pod, *words):
    return pod.run("vault", "status", "-tls-skip-verify", *words).returncode


def configuration(pod):
    return pod.manifests.files("config")["extraconfig-from-values.hcl"]


def has_raft(pod):
    return 'storage "raft"' in configuration(pod)


def voters(pod):
    members = json.loads(asked(pod, "operator", "raft", "list-peers", "-format=json"))
    return sum(member["voter"] for member in members["data"]["config"]["servers"])


def unseal(pods):
    first, *others = pods
    shown = asked(first, "operator", "init", "-key-shares=1", "-key-threshold=1")
    key, token = (
        re.search(rf"^{name}: (.+)$", shown, re.MULTILINE)[1] for name in ("Unseal Key 1", "Initial Root Token")
    )
    asked(first, "operator", "unseal", key)
    if has_raft(first) and "retry_join" not in configuration(first):
        for pod in others:
            asked(pod, "operator", "raft", "join", "http://vault-0.vault-internal:8200")
    for pod in others:
        wait(
            lambda pod=pod: pod.run("vault", "operator", "unseal", key).returncode == 0, f"{pod.name} is unsealed", pods
        )
    for pod in pods:
        pod.environment["VAULT_TOKEN"] = token


def check_sealed_pods(pods):
    for pod in pods:
        wait(lambda pod=pod: status(pod) == 2, f"{pod.name} answers, sealed", pods)
    assert [pod.run("healthcheck.sh").returncode for pod in pods] == [0] * len(pods)
    print("the image's own check finds them healthy")
    if "livenessProbe" in pods[0].container:
        wait(lambda: all(pod.passes("livenessProbe") for pod in pods), "sealed pods are alive", pods)
    assert not any(pod.passes("readinessProbe") for pod in pods)


def log_in(pods):
    """Wait until the pods have initialized and unsealed themselves, and log in as the administrator."""
    for pod in pods:
        wait(lambda pod=pod: status(pod) == 0, f"{pod.name} is unsealed", pods)
    assert [pod.run("healthcheck.sh").returncode for pod in pods] == [0] * len(pods)
    wait(lambda: all(pod.passes("livenessProbe") for pod in pods), "the pods are alive", pods)
    token = asked(pods[0], "write", "-field=token", "auth/userpass/login/admin", f"password={ADMIN_PASSWORD}")
    for pod in pods:
        pod.environment["VAULT_TOKEN"] = token.strip()


def identity(pod):
    """Read the kernel's information about the process named `vault`."""
    number = pod.run("pidof", "vault").stdout.strip()
    text = pod.run("cat", f"/proc/{number}/status").stdout
    return {
        name: re.search(rf"^{name}:\s+(\w+)", text, re.MULTILINE)[1] for name in ("Uid", "Gid", "CapBnd", "NoNewPrivs")
    }


def play(manifests, image, folder, before):
    pods = [Pod(manifests, number, image, folder, before) for number in range(manifests.set["spec"]["replicas"])]
    for pod in pods:
        pod.start()
    has_stanzas = 'initialize "' in configuration(pods[0])
    if has_stanzas:
        log_in(pods)
    else:
        check_sealed_pods(pods)
        unseal(pods)
    wait(lambda: all(pod.passes("readinessProbe") for pod in pods), "unsealed pods are ready", pods)
    scheme = pods[0].environment["VAULT_ADDR"].partition(":")[0]
    assert [status(pod, f"-address={scheme}://[::1]:8200") for pod in pods] == [0] * len(pods)
    print("they answer over IPv4 and IPv6")
    print(f"process: {identity(pods[0])}")
    assert "Read-only" in pods[0].run("touch", "/usr/new").stderr
    print("the root is read-only")
    wait(lambda: len(active(manifests)) == 1, "one pod has the labels of the service vault-active", pods)
    if has_raft(pods[0]):
        wait(lambda: voters(pods[0]) == len(pods), "all pods are voters", pods)
    (name,) = active(manifests)
    leader = next(pod for pod in pods if pod.name == name)
    rest = [pod for pod in pods if pod is not leader]
    asked(leader, "secrets", "enable", "-path=kv", "kv")
    asked(rest[0], "kv", "put", "kv/a", "x=1")
    if has_stanzas:
        assert "main/" in asked(rest[0], "audit", "list")
        print("the audit device of the stanza is enabled")
    print(f"{leader.name} stopped by the hook within its grace, in {leader.stop():.1f} s")
    wait(lambda: len(set(active(manifests)) - {name}) == 1, "another pod is active", pods)
    assert name not in active(manifests)
    assert [asked(pod, "kv", "get", "-field=x", "kv/a").strip() for pod in rest] == ["1"] * len(rest)
    print("nothing is missing")
    for pod in rest:
        pod.stop()


def main():
    image, folder = map(Path, sys.argv[1:])
    make_network()
    ca = SampleCA(now=time.time())
    serve_api(ca, folder)
    names = [*map(x509.DNSName, NAMES), x509.IPAddress(ip_address("127.0.0.1"))]
    issued = ca.issue("vault", names=names, usages=(SERVER,))
    with running_postgres(listen_addresses="*") as database:
        with (database.home / "data/pg_hba.conf").open("a") as rules:
            rules.write(f"host all all {GATEWAY}/24 scram-sha-256\n")
        database.stop()
        database.start()
        secrets = {
            "vault-tls": {"tls.crt": issued.pem, "tls.key": issued.key_pem, "ca.crt": ca.pem},
            "vault-database": {"url": database.url.replace("127.0.0.1", GATEWAY)},
            "vault-keys": {"seal-key": "ab" * 32, "admin-password": ADMIN_PASSWORD},
            "account": {"token": ACCOUNT_TOKEN, "ca.crt": ca.pem, "namespace": "default"},
        }
        service = {"KUBERNETES_SERVICE_HOST": GATEWAY, "KUBERNETES_SERVICE_PORT": str(API_PORT)}
        before = json.loads((folder / "environment.json").read_text()) | service
        play(Manifests((folder / "manifests.yml").read_text(), secrets), image, folder, before)


if __name__ == "__main__":
    main()
