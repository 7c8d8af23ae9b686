"""Pods of a StatefulSet without Kubernetes: the root of an image, mounted read-only, in namespaces of its own.

Only for a process that has mounts and a network of its own, as nothing is removed again:

    unshare --mount --net --pid --fork --kill-child --mount-proc PROGRAM
"""

import os
import re
import signal
import ssl
import stat
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

import yaml

BRIDGE, GATEWAY = "pods", "10.88.0.1"
ACCOUNT = "run/secrets/kubernetes.io/serviceaccount"  # /var/run is a link to /run
DEVICES = {"null": 3, "zero": 5, "random": 8, "urandom": 9}
UNVERIFIED = ssl._create_unverified_context()  # a kubelet does not verify certificates


def run_checked(*command):
    subprocess.run(command, check=True)


def make_network():
    """Create an isolated bridge for all pods."""
    Path("/run/netns").mkdir(exist_ok=True)
    run_checked("mount", "-t", "tmpfs", "tmpfs", "/run/netns")
    run_checked("ip", "link", "set", "lo", "up")
    run_checked("ip", "link", "add", BRIDGE, "type", "bridge")
    run_checked("ip", "addr", "add", f"{GATEWAY}/24", "dev", BRIDGE)
    run_checked("ip", "link", "set", BRIDGE, "up")


class Manifests:
    """The output of `helm template`, and the operator's Secrets as text by name and key."""

    def __init__(self, text, secrets):
        self.all = [each for each in yaml.safe_load_all(text) if each]
        self.secrets = secrets
        self.set = self.find("StatefulSet", "vault")
        self.pod = self.set["spec"]["template"]["spec"]
        (self.container,) = self.pod["containers"]

    def find(self, kind, name):
        (manifest,) = (each for each in self.all if (each["kind"], each["metadata"]["name"]) == (kind, name))
        return manifest

    def files(self, volume):
        """Return the initial files of a volume."""
        source = next((each for each in self.pod["volumes"] if each["name"] == volume), {})
        if "configMap" in source:
            return self.find("ConfigMap", source["configMap"]["name"])["data"]
        return self.secrets[source["secret"]["secretName"]] if "secret" in source else {}

    def environment(self, fields, before):
        """Build the environment as a kubelet does: `$(NAME)` expands to an earlier variable."""
        variables = dict(before)
        for each in self.container["env"]:
            source = each.get("valueFrom", {})
            if "fieldRef" in source:
                value = fields[source["fieldRef"]["fieldPath"]]
            elif "secretKeyRef" in source:
                value = self.secrets[source["secretKeyRef"]["name"]][source["secretKeyRef"]["key"]]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), each["value"])
            variables[each["name"]] = value
        return variables


class Pod:
    """One pod of the StatefulSet, by ordinal. `before` is the environment of the image and the kubelet."""

    def __init__(self, manifests, number, image, folder, before):
        self.manifests, self.container = manifests, manifests.container
        self.name = f"{manifests.set['metadata']['name']}-{number}"
        self.address = f"10.88.0.{10 + number}"
        self.folder = folder / self.name
        self.root = self.folder / "root"
        fields = {
            "metadata.name": self.name,
            "metadata.namespace": manifests.set["metadata"]["namespace"],
            "status.podIP": self.address,
            "status.hostIP": GATEWAY,
        }
        self.environment = manifests.environment(fields, before)
        self.security = manifests.pod["securityContext"]
        self._connect(number)
        self._mount(image)

    def _connect(self, number):
        run_checked("ip", "netns", "add", self.name)
        run_checked("ip", "link", "add", f"pod{number}", "type", "veth", "peer", "name", "eth0", "netns", self.name)
        run_checked("ip", "link", "set", f"pod{number}", "master", BRIDGE, "up")
        run_checked("ip", "-n", self.name, "addr", "add", f"{self.address}/24", "dev", "eth0")
        for device in ("lo", "eth0"):
            run_checked("ip", "-n", self.name, "link", "set", device, "up")

    def _mount(self, image):
        self.root.mkdir(parents=True)
        run_checked("mount", "--bind", image, self.root)
        mounts = {each["mountPath"].lstrip("/"): each["name"] for each in self.container["volumeMounts"]}
        mounts[ACCOUNT] = "account"
        for place in mounts:
            (self.root / place).mkdir(parents=True, exist_ok=True)
        run_checked("mount", "-o", "remount,bind,ro", self.root)
        for place, volume in mounts.items():
            source = self.folder / volume
            source.mkdir(exist_ok=True)
            texts = self.manifests.secrets["account"] if volume == "account" else self.manifests.files(volume)
            for name, text in texts.items():
                (source / name).write_text(text)
            os.chown(source, 0, self.security["fsGroup"])
            source.chmod(0o2775)
            run_checked("mount", "--bind", source, self.root / place)
        names = self.folder / "hosts"
        domain = self.manifests.set["spec"]["serviceName"]
        others = [
            f"10.88.0.{10 + number} {self.name.rpartition('-')[0]}-{number}.{domain}"
            for number in range(self.manifests.set["spec"]["replicas"])
        ]
        names.write_text(
            "\n".join(["127.0.0.1 localhost", "::1 localhost", f"{self.address} {self.name}", *others, ""])
        )
        run_checked("mount", "--bind", names, self.root / "etc/hosts")
        run_checked("mount", "-t", "tmpfs", "tmpfs", self.root / "dev")
        for name, number in DEVICES.items():
            os.mknod(self.root / "dev" / name, stat.S_IFCHR, os.makedev(1, number))
            (self.root / "dev" / name).chmod(0o666)
        (self.root / "dev/fd").symlink_to("/proc/self/fd")
        (self.root / "dev/shm").mkdir()
        (self.root / "dev/shm").chmod(0o1777)

    def _as_user(self, command):
        user, group = self.security["runAsUser"], self.security["runAsGroup"]
        return [
            "setpriv", f"--reuid={user}", f"--regid={group}", f"--groups={self.security['fsGroup']}",
            "--inh-caps=-all", "--bounding-set=-all", "--no-new-privs", *command,
        ]  # fmt: skip

    def start(self):
        command = self._as_user([*self.container["command"], *self.container["args"]])
        inside = [
            "unshare",
            "--mount",
            "--pid",
            "--fork",
            "--kill-child",
            f"--root={self.root}",
            "--wd=/",
            "--mount-proc",
        ]
        with (self.folder / "log").open("wb") as log:
            self.process = subprocess.Popen(
                ["nsenter", f"--net=/run/netns/{self.name}", *inside, *command],
                env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            )  # fmt: skip
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        while not (pids := children.read_text().split()):
            assert self.process.poll() is None, self.log
            time.sleep(0.05)
        self.first = int(pids[0])

    @property
    def log(self):
        return (self.folder / "log").read_text(errors="replace")

    def run(self, *command, seconds=60):
        """Run a command in the pod, as `kubectl exec` and probes do."""
        inside = ["nsenter", f"--target={self.first}", "--mount", "--net", "--pid", "--root", "--wd"]
        return subprocess.run(
            [*inside, *self._as_user(command)],
            env=self.environment, check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds,
        )  # fmt: skip

    def passes(self, probe):
        """Run a probe of the container once, and return whether it passes."""
        probe_spec = self.container[probe]
        try:
            if "exec" in probe_spec:
                return self.run(*probe_spec["exec"]["command"], seconds=probe_spec["timeoutSeconds"]).returncode == 0
            get = probe_spec["httpGet"]
            url = f"{get['scheme'].lower()}://{self.address}:{get['port']}{get['path']}"
            with urllib.request.urlopen(url, timeout=probe_spec["timeoutSeconds"], context=UNVERIFIED):
                return True
        except urllib.error.HTTPError as error:
            error.close()
            return False
        except OSError, subprocess.TimeoutExpired:
            return False

    def stop(self):
        """Run the stop hook, then send SIGTERM. Return the seconds taken; exceeding the grace period is an error."""
        began = time.monotonic()
        grace = self.manifests.pod["terminationGracePeriodSeconds"]
        self.run(*self.container["lifecycle"]["preStop"]["exec"]["command"], seconds=grace)
        if self.process.poll() is None:
            os.kill(self.first, signal.SIGTERM)
        self.process.wait(max(grace - (time.monotonic() - began), 0.1))
        return time.monotonic() - began
