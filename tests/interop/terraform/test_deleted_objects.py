"""After objects, and then their parents, are deleted outside Terraform, `plan` and `destroy` behave as on Vault.

The provider recognizes a deleted object by the status and the message of an error. A second copy of the state deletes
the objects with the provider's own API calls, so no list of paths is needed.
"""

import json
import re
import shutil
from pathlib import Path

import pytest
from support.servers.terraform import NEED_VAULT_ENTERPRISE

pytestmark = [pytest.mark.interop, pytest.mark.sweep, pytest.mark.timeout(900)]

CONFIGURATIONS = [
    path
    for path in sorted(Path(__file__).with_name("configurations").glob("*.tf"))
    if path.stem not in NEED_VAULT_ENTERPRISE
]


def list_stages(state):
    """Return the resources to delete in turn: those without dependents, those between, and the mounts."""
    dependencies = {
        f"{resource['type']}.{resource['name']}": {
            name for instance in resource["instances"] for name in instance.get("dependencies", ())
        }
        for resource in state["resources"]
        if resource["mode"] == "managed"
    }
    parents = dependencies.keys() & set().union(*dependencies.values())
    roots = {address for address in parents if not dependencies[address]}
    return {"objects": dependencies.keys() - parents, "parents": parents - roots, "mounts": roots}


def summarize(events):
    """Return the planned action or the error of each address."""
    changes = [event["change"] for event in events if event["type"] == "planned_change"]
    errors = [event["diagnostic"] for event in events if event["@level"] == "error" and "diagnostic" in event]
    actions = {change["resource"]["addr"]: (change["action"], "") for change in changes}
    return actions | {error.get("address", ""): ("error", f"{error['summary']} {error['detail']}") for error in errors}


def record_outcomes(terraform):
    """Apply, delete in stages, and return what `plan` and `destroy` do with the outdated state after each."""
    terraform.apply()
    applied = terraform.directory / "terraform.tfstate"
    shutil.copy(applied, terraform.directory / "current.tfstate")
    outcomes, targets = {}, []
    for stage, addresses in list_stages(json.loads(applied.read_text())).items():
        if not addresses:
            continue
        targets += [f"-target={address}" for address in sorted(addresses)]
        terraform.run("destroy", "-auto-approve", "-refresh=false", "-state=current.tfstate", *targets)
        shutil.copy(applied, terraform.directory / "outdated.tfstate")
        for command, *options in (("plan",), ("destroy", "-auto-approve", *targets)):
            events = terraform.record_events(command, "-state=outdated.tfstate", *options)
            outcomes |= {(stage, command, address): outcome for address, outcome in summarize(events).items()}
    return outcomes


@pytest.mark.parametrize("configuration", CONFIGURATIONS, ids=lambda path: path.stem)
def test_plan_and_destroy_after_a_deletion_behave_as_on_vault(
    configuration, strongroom_target, vault_target, initialized_terraform, tmp_path, request
):
    names = re.findall(r'^variable "(\w+)"', configuration.read_text(), re.MULTILINE)
    outcomes = {}
    for target in (vault_target, strongroom_target):
        terraform = initialized_terraform.copy(tmp_path / target.name, [configuration], target.environment)
        terraform.variables = {"changed": False} | {name: request.getfixturevalue(f"{name}_variable") for name in names}
        outcomes[target.name] = record_outcomes(terraform)

    assert outcomes["vault"]
    differences = []
    for key in sorted({*outcomes["vault"], *outcomes["strongroom"]}):
        theirs, ours = (outcomes[name].get(key, ("no change", "")) for name in ("vault", "strongroom"))
        if theirs[0] != ours[0]:
            differences.append(" ".join(f"{' '.join(key)}: Vault {theirs}, Strongroom {ours}".split()))
    assert not differences, "\n".join(differences)
