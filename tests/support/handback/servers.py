"""A real Strongroom, its handback, and the Vault or OpenBao that replaces it at the same address."""

import json
import subprocess
import sys
from pathlib import Path

from support.servers.conda import find_program
from support.servers.server import BINARY, free_port, stop
from support.takeover.servers import Source

_GENERATE_ROOT = {"vault": 'enable_unauthenticated_access = ["generate-root"]', "openbao": ""}


class Origin(Source):
    """The server before the handback: `strongroom_raft`, or `vault_raft` until `move_to_strongroom`."""

    def __init__(self, name, directory, stack):
        self.before_handback = []
        super().__init__(name, directory, stack)

    def _start(self, name, program, storage=None, settings=""):
        if name == "old" and self.product == "strongroom":
            program = BINARY
            settings = f'audit_file_dirs = ["{self.directory}"]\nunsafe_allow_api_audit_creation = true'
        super()._start(name, program, storage, settings)

    def _configure(self, name, storage, settings=""):
        super()._configure(name, storage, settings)
        if name == "returned" and self.target == "openbao":
            file = self.directory / "returned.hcl"
            text = file.read_text().replace(
                "tls_disable", "disable_unauthed_generate_root_endpoints = false\ntls_disable"
            )
            file.write_text(text + "unsafe_allow_api_audit_creation = true\n")

    def move_to_strongroom(self):
        if self.product != "strongroom":
            self.token, self.product = self.take_over().token, "strongroom"

    def hand_back(self, target, *, to_raft=False):
        """Convert a snapshot with consent to every omission, and return the API of `target` with a new root token."""
        (self.directory / "ours.snap").write_bytes(self._root.send("GET", "sys/storage/raft/snapshot"))
        stop(self._process)
        self.target = target
        files = self.directory / "returned-files"
        flags = [f"-from-snapshot={self.directory}/ours.snap", f"-to={files}", f"-target={target}", "-format=json"]
        consents = [f"-omit={entry['path']}" for entry in self._run_handback(2, *flags)["omitted"]]
        report = self._run_handback(0, *flags, *consents, "-yes")
        program = find_program("vault", "vault") if target == "vault" else Path(sys.executable).with_name("bao")
        storage = f'storage "file" {{ path = "{files}" }}'
        if to_raft or target == "openbao":  # OpenBao 2.7 reads the file storage only to migrate it
            storage = self._migrate_to_raft(program, storage)
        self._start("returned", program, storage, _GENERATE_ROOT[target])
        self._unseal(self.keys)
        self.product = target
        return self._hand_over(self._generate_root(), report, is_reference=False)

    def _migrate_to_raft(self, program, storage):
        (self.directory / "returned-raft").mkdir()
        raft = f'"raft" {{\npath = "{self.directory}/returned-raft"\nnode_id = "one"\nperformance_multiplier = 1\n}}'
        source = storage.replace("storage", "storage_source", 1)
        (self.directory / "migrate.hcl").write_text(
            f'{source}\nstorage_destination {raft}\ncluster_addr = "https://127.0.0.1:{free_port()}"'
        )
        command = [program, "operator", "migrate", f"-config={self.directory}/migrate.hcl"]
        result = subprocess.run(command, capture_output=True, text=True, env=self.environment, check=False)
        assert result.returncode == 0, result.stdout + result.stderr
        return f"storage {raft}"

    def _run_handback(self, code, *flags):
        command = [BINARY, "operator", "handback", *flags]
        keys = "\n".join(self.keys[:2])
        result = subprocess.run(command, input=keys, capture_output=True, text=True, env=self.environment, check=False)
        assert result.returncode == code, result.stderr
        return json.loads(result.stdout)
