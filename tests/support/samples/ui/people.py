"""People, and control groups between them, for the tests of the web UI."""

from dataclasses import dataclass

from support.harness.clients.browser import API, unique
from support.samples.ui.examples import MARKED_SECRET

HOSTILE = "<img src=x onerror=alert(1)>"


@dataclass(frozen=True)
class ControlGroup:
    """A KV mount with the secret `app`, and the tokens of two people."""

    mount: str
    requester: str
    approver: str


def create_person(api: API, name: str, policy: str) -> tuple[str, str]:
    """Create an entity with these rules, and return its ID and a token. A token role avoids hashing a password."""
    key = unique("person")
    api.write(f"sys/policies/acl/{key}", policy=policy)
    api.write(f"auth/token/roles/{key}", allowed_entity_aliases=[key], allowed_policies=[key], orphan=True)
    auth = api.write(f"auth/token/create/{key}", entity_alias=key)["auth"]
    api.write(f"identity/entity/id/{auth['entity_id']}", name=name)
    return auth["entity_id"], auth["client_token"]


def create_control_group(api: API, controlled: str) -> ControlGroup:
    """Require one approval for the `controlled` capabilities, which are HCL strings."""
    mount, group = api.mount("kv-v2"), unique("security")
    api.write(f"{mount}/data/app", data={"password": MARKED_SECRET})
    factor = f'controlled_capabilities = [{controlled}]\n identity {{ group_names = ["{group}"]\n approvals = 1 }}'
    rule = f'capabilities = ["read", "update", "list"]\n control_group {{ factor "review" {{ {factor} }} }}'
    _, requester = create_person(api, unique("Ann Lee"), f'path "{mount}/*" {{ {rule} }}')
    entity, approver = create_person(
        api, unique("Bo Chen"), 'path "sys/control-group/authorize" { capabilities = ["update"] }'
    )
    api.write("identity/group", name=group, member_entity_ids=[entity])
    return ControlGroup(mount, requester, approver)
