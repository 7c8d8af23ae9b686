"""Run the real Terraform with its `vault` provider, both from conda-forge, without a registry."""

import json
import os
import shutil
import subprocess
import zipfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from support.servers.conda import find_program, install_environment

NEED_VAULT_ENTERPRISE = {"namespaces", "secrets_sync", "snapshot_buckets", "snapshots"}
"""The configurations that Vault Community cannot apply."""
RUN_TIMEOUT_SECONDS = 200
CLI_CONFIGURATION = 'provider_installation {{\n  filesystem_mirror {{\n    path = "{mirror}"\n  }}\n}}\n'

Resources = dict[str, dict[str, Any]]
"""The attributes of each managed resource, by address."""


def configure_terraform(directory: Path) -> dict[str, str]:
    """Write CLI settings that use the conda package as a filesystem mirror, and return Terraform's environment."""
    settings = directory / "terraform.rc"
    settings.write_text(CLI_CONFIGURATION.format(mirror=install_environment("vault") / "plugins"))
    return {
        "PATH": os.environ["PATH"],
        "HOME": str(directory),
        "CHECKPOINT_DISABLE": "1",
        "TF_CLI_CONFIG_FILE": str(settings),
        "TF_CLI_ARGS": "-no-color",
        "TF_IN_AUTOMATION": "1",
        "TF_INPUT": "0",
        "GOGC": "400",  # each run starts the provider several times, and each start builds its whole schema
    }


@dataclass
class Terraform:
    """A working directory, with the environment and the input variables of its runs."""

    directory: Path
    environment: dict[str, str]
    variables: dict[str, Any] = field(default_factory=dict)

    @classmethod
    def initialize(cls, directory: Path, environment: Mapping[str, str]) -> Terraform:
        """Run `terraform init` for the files in a directory."""
        terraform = cls(directory, {**configure_terraform(directory), **environment})
        terraform.run("init")
        return terraform

    def copy(self, directory: Path, files: Iterable[Path], environment: Mapping[str, str]) -> Terraform:
        """Return a copy of this initialized directory with more files, which saves another `init`."""
        shutil.copytree(self.directory, directory, symlinks=True)
        for file in files:
            shutil.copy(file, directory)
        return Terraform(directory, {**self.environment, **environment})

    def run(self, *arguments: str) -> str:
        """Run a command that must succeed, and return its output."""
        result = self._execute(arguments)
        assert result.returncode == 0, f"terraform {' '.join(arguments)}:\n{_describe_failure(result)}"
        return result.stdout

    def run_failing(self, *arguments: str) -> str:
        """Run a command that must fail, and return its errors as an operator sees them, on one line."""
        result = self._execute(arguments)
        assert result.returncode == 1, result.stdout
        return " ".join(result.stderr.split())

    def record_events(self, *arguments: str) -> list[dict[str, Any]]:
        """Run a command that may fail, and return its JSON events."""
        return [json.loads(line) for line in self._execute((*arguments, "-json")).stdout.splitlines()]

    def _execute(self, arguments: Iterable[str]) -> subprocess.CompletedProcess[str]:
        (self.directory / "terraform.tfvars.json").write_text(json.dumps(self.variables))
        return subprocess.run(
            [find_program("vault", "terraform"), *arguments],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=RUN_TIMEOUT_SECONDS,
            check=False,
        )

    def apply(self) -> set[str]:
        """Apply the configuration, and return the types of the resources that were created, updated or replaced."""
        events = [json.loads(line) for line in self.run("apply", "-auto-approve", "-json").splitlines()]
        hooks = [event["hook"] for event in events if event["type"] == "apply_complete"]
        return {hook["resource"]["resource_type"] for hook in hooks if hook["action"] != "read"}

    def assert_plan_is_empty(self) -> Resources:
        """Plan, and return the refreshed resources. The message of a failure holds the plan."""
        return self._plan("-detailed-exitcode")

    def plan_imports(self, identifiers: Mapping[str, str]) -> Resources:
        """Import resources by address into a state that lacks them, in one plan. Return the imported resources."""
        state = json.loads((self.directory / "terraform.tfstate").read_text())
        for resource in state["resources"]:
            if resource["mode"] == "managed":
                instances = resource["instances"]
                resource["instances"] = [one for one in instances if _format_address(resource, one) not in identifiers]
        (self.directory / "partial.tfstate").write_text(json.dumps(state))
        blocks = self.directory / "imports.tf.json"
        blocks.write_text(json.dumps({"import": [{"to": to, "id": value} for to, value in identifiers.items()]}))
        try:
            resources = self._plan("-state=partial.tfstate")
        finally:
            blocks.unlink()
        return {address: attributes for address, attributes in resources.items() if address in identifiers}

    def destroy(self) -> None:
        self.run("destroy", "-auto-approve")

    def _plan(self, option: str) -> Resources:
        """Return the refreshed state from the plan file. `terraform show` would start the provider again for it."""
        self.run("plan", option, "-out=plan.zip")
        with zipfile.ZipFile(self.directory / "plan.zip") as plan:
            state = json.loads(plan.read("tfstate"))
        return {
            _format_address(resource, instance): instance["attributes"]
            for resource in state["resources"]
            for instance in resource["instances"]
            if resource["mode"] == "managed"
        }


def _describe_failure(result: subprocess.CompletedProcess[str]) -> str:
    if result.stderr or "-json" not in result.args:
        return result.stderr or result.stdout
    events = map(json.loads, result.stdout.splitlines())
    errors = [event["diagnostic"] for event in events if event["@level"] == "error"]
    return "\n".join(f"{error.get('address', '')}: {error['summary']} {error['detail']}" for error in errors)


def _format_address(resource: dict[str, Any], instance: dict[str, Any]) -> str:
    index = f"[{json.dumps(instance['index_key'])}]" if "index_key" in instance else ""
    return f"{resource['type']}.{resource['name']}{index}"
