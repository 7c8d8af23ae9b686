"""Attach policies to users, roles, mappings, entities and groups, in the histories that check the access review."""

from contextlib import suppress

from support.harness.usage import rule
from support.suites.credentials.access_review import CONDITIONS, DIRECTORY_GROUPS, FOLDER, Subject
from support.suites.credentials.operations.logins import end_tokens_keeping_leases
from support.suites.credentials.operations.registry import NAMESPACES, operation, select
from support.suites.credentials.world import REJECTIONS

POLICY_LISTS = ("", "reads", "reads", "reads", "denies", "denies", "gated", "reads,gated")


def list_subjects(world):
    return world.review.list_subjects()


def list_provider_users(world):
    return [subject for subject in list_subjects(world) if subject.item is None]


async def write_entity(world, subject, **fields):
    if entity_id := await world.review.find_entity_id(subject):
        await world.write(f"{subject.namespace.path}identity/entity/id/{entity_id}", **fields)


@operation("review", 8, record=select("user", "role"), policies=POLICY_LISTS)
async def set_token_policies(world, record, policies):
    names = ["app", *filter(None, policies.split(","))]
    former_names = (await world.read(record.path))["token_policies"]
    await world.write(record.path, token_policies=names)
    if record.kind == "user" and set(former_names) - set(names):
        end_tokens_keeping_leases(world, record)


@operation("review", 4, subject=list_subjects, policies=POLICY_LISTS)
async def set_entity_policies(world, subject, policies):
    await write_entity(world, subject, policies=policies)


@operation("review", 4, namespace=NAMESPACES, group=("inner", "outer"), policies=POLICY_LISTS)
async def set_group_policies(world, namespace, group, policies):
    await world.write(f"{namespace.path}identity/group/name/{group}", policies=policies)


@operation("review", 6, subject=list_subjects, group=("inner", "inner", "outer"))
async def join_or_leave_group(world, subject, group):
    path = f"{subject.namespace.path}identity/group/name/{group}"
    if entity_id := await world.review.find_entity_id(subject):
        members = set((await world.read(path))["member_entity_ids"] or ())
        await world.write(path, member_entity_ids=sorted(members ^ {entity_id}))


@operation("review", 1, namespace=NAMESPACES, condition=tuple(CONDITIONS))
async def change_condition(world, namespace, condition):
    text = rule(FOLDER + "*", "read", extra=CONDITIONS[condition])
    await world.write(f"{namespace.path}sys/policies/acl/gated", policy=text)


@operation("review", 2, subject=list_subjects)
async def disable_entity_for_a_moment(world, subject):
    entity_id = await world.review.find_entity_id(subject)
    if entity_id and not (await world.read(f"{subject.namespace.path}identity/entity/id/{entity_id}"))["disabled"]:
        await write_entity(world, subject, disabled=True)
        await world.review.check()
        await write_entity(world, subject, disabled=False)


@operation("review", 2, parent=select("token"))
async def create_named_orphan(world, parent):
    """Create an orphan with its creator's token policies. It outlives the creator."""
    await world.write(f"{parent.path}sys/policies/acl/default", policy=await add_orphan_rule(world, parent))
    with suppress(*REJECTIONS):  # it may not escape its creator's approvals or MFA
        fields = {"token": parent.value, "display_name": f"job{world.step_number}"}
        response = await world.write(f"{parent.path}auth/token/create-orphan", **fields)
        world.review.kept_tokens.add(response.auth.client_token)


async def add_orphan_rule(world, token):
    text = (await world.read(f"{token.path}sys/policies/acl/default"))["policy"]
    return text if "create-orphan" in text else text + rule("auth/token/create-orphan", "update")


# --- LDAP and JWT


@operation(
    "providers",
    6,
    path=("ldap/groups/dev", "ldap/groups/ops", "ldap/users/bob", "ldap/users/eve"),
    policies=POLICY_LISTS,
)
async def map_policies(world, path, policies):
    await world.write(f"auth/{path}", policies=policies)


@operation("providers", 4, role=("staff", "guests"), policies=POLICY_LISTS)
async def set_provider_role_policies(world, role, policies):
    await world.write(f"auth/jwt/role/{role}", role_type="jwt", token_policies=f"app,{policies}")


@operation("providers", 3, group=("dev", "sales"), policies=POLICY_LISTS)
async def set_external_group_policies(world, group, policies):
    await world.write(f"identity/group/name/{group}", policies=policies)


async def log_in_at_provider(world, subject, keeps_token):
    with suppress(*REJECTIONS):  # the entity may be disabled
        token = (await world.review.log_in(subject)).client_token
        world.review.provider_users.add(subject)
        world.review.kept_tokens |= {token} if keeps_token else set()
        return True
    return False


@operation("providers", 6, name=tuple(DIRECTORY_GROUPS), keeps_token=(True, True, False))
async def log_in_with_ldap(world, name, keeps_token):
    await log_in_at_provider(world, Subject(world.model.root, "auth/ldap/", name), keeps_token)


@operation("providers", 5, name=("cy", "dan"), role=("staff", "guests"), group=("", "sales"), keeps_token=(True, False))
async def log_in_with_jwt(world, name, role, group, keeps_token):
    subject = Subject(world.model.root, "auth/jwt/", name)
    former_claims = world.review.claims.get(subject)
    world.review.claims[subject] = (role, (group,) if group else ())
    if not await log_in_at_provider(world, subject, keeps_token):
        world.review.claims[subject] = former_claims


@operation("providers", 2, subject=list_provider_users, action=("offboard", "enable", "delete", "revoke"))
async def manage_provider_user(world, subject, action):
    if not (entity_id := await world.review.find_entity_id(subject)):
        return
    if action == "offboard":
        await world.write(f"sys/offboard/{entity_id}")
    elif action == "enable":
        await write_entity(world, subject, disabled=False)
    elif action == "delete":
        with suppress(*REJECTIONS):  # that must not readmit a disabled person
            await world.delete(f"identity/entity/id/{entity_id}")
    else:
        issued = world.cluster.issued_tokens
        world.review.kept_tokens -= {token for token, (_, auth) in issued.items() if auth.entity_id == entity_id}
