"""References follow the IDs and names that a handback changes."""

import json

from support.handback.result import hand_back_node

from strongroom_node.policy.parse import parse_policy


async def create(node, path, **fields):
    return (await node.request("update", path, **fields)).data["id"]


async def enable_auth(node, prefix, kind):
    await node.request("update", f"{prefix}sys/auth/{kind}", type=kind)
    return (await node.request("read", f"{prefix}sys/auth")).data[f"{kind}/"]["accessor"]


async def write_policy(node, prefix, name, *paths, body='capabilities = ["deny"]'):
    text = "".join(f'path "{path}" {{ {body} }}\n' for path in paths)
    await node.request("update", f"{prefix}sys/policies/acl/{name}", policy=text)


def find_record(returned, key_end):
    (record,) = (value for key, value in returned.records.items() if key.endswith(key_end))
    return json.loads(record)


def read_rules(returned, name):
    return {rule.path: rule for rule in parse_policy(name, find_record(returned, f"sys/policy/{name}")["Raw"]).rules}


async def test_rules_and_quotas_cover_each_kind_of_id_with_its_suffix(node, tmp_path):
    suffix = "." + await create(node, "sys/namespaces/team")
    accessor = await enable_auth(node, "team/", "userpass")
    ids = {"entity": await create(node, "team/identity/entity")}
    ids["group"] = await create(node, "team/identity/group", type="external")
    for kind, owner in list(ids.items()):
        alias = {"name": "a", "mount_accessor": accessor, "canonical_id": owner}
        ids[f"{kind}-alias"] = await create(node, f"team/identity/{kind}-alias", **alias)
    paths = [*(f"identity/{kind}/id/{each}" for kind, each in ids.items()), f"kv/{ids['entity']}"]
    policies = {"own": ("team/", ""), "parent": ("", "team/"), "any": ("", "+/")}
    for name, (namespace, prefix) in policies.items():
        await write_policy(node, namespace, name, *(prefix + path for path in paths))
    unrelated = {paths[0], f"team/{paths[0]}*", f"team/kv/{await create(node, 'identity/entity')}"}
    await write_policy(node, "", "unrelated", *unrelated)
    values = f'{{ id = ["{ids["group"]}", "x"] }}'
    body = f'capabilities = ["update"] allowed_parameters = {values} denied_parameters = {values}'
    await write_policy(node, "team/", "values", "identity/group", body=body)
    await node.request("update", "sys/quotas/rate-limit/q", rate=9, path=f"team/{paths[0]}")

    returned = await hand_back_node(node, tmp_path, "openbao")

    for name, (_, prefix) in policies.items():
        assert read_rules(returned, name).keys() >= {prefix + path + end for path in paths for end in ("", suffix)}
    assert read_rules(returned, "unrelated").keys() == unrelated
    rule = read_rules(returned, "values")["identity/group"]
    assert rule.allowed_parameters == rule.denied_parameters == {"id": (ids["group"], "x", ids["group"] + suffix)}
    assert find_record(returned, "rate-limit/q")["path_suffix"] == f"entity/id/{ids['entity']}{suffix}"
    assert list(returned.omitted) == ["team/sys/policies/acl/values/parameters"]


async def test_templates_select_groups_by_name_and_changed_folders_need_consent(node, tmp_path):
    await create(node, "sys/namespaces/team")
    for kind in ("ssh", "pki"):
        await node.request("update", f"team/sys/mounts/{kind}", type=kind)
    for name in ("shop", "shop.test"):
        group_id = await create(node, "team/identity/group", name=name, metadata={"barred": "hr"})
        template = f"{{{{identity.groups.ids.{group_id}.metadata.barred}}}}"
        await write_policy(node, "team/", name, f"kv/{template}")
        await write_policy(node, "team/", f"grant-{name}", f"kv/{template}", body='capabilities = ["read"]')
        await node.request("update", f"team/pki/roles/{name}", allowed_domains=template, allowed_domains_template=True)
        role = {"key_type": "ca", "allow_user_certificates": True, "allowed_users_template": True}
        await node.request("update", f"team/ssh/roles/{name}", allowed_users=template, **role)
    folders = [f"kv/{{{{identity.{each}.id}}}}/*" for each in ("entity", "entity.aliases.a", "groups.names.shop")]
    for prefix in ("", "team/"):
        await write_policy(node, prefix, "home", *folders, "kv/{{identity.entity.metadata.id}}")

    returned = await hand_back_node(node, tmp_path, "openbao")

    by_name = "{{identity.groups.names.shop.metadata.barred}}"
    assert read_rules(returned, "shop").keys() == read_rules(returned, "grant-shop").keys() == {f"kv/{by_name}"}
    assert list(read_rules(returned, "shop.test")) == ["kv/hr"]
    assert list(read_rules(returned, "grant-shop.test")) == [f"kv/{template}"]
    assert find_record(returned, "/roles/shop")["allowed_users"] == by_name
    assert find_record(returned, "/role/shop")["allowed_domains_list"] == [by_name]
    assert "has no value" in returned.changed["team/pki/roles/shop.test"]
    consents = {path.removeprefix("team/sys/policies/acl/") for path in returned.omitted if "/acl/" in path}
    assert consents == {"home/folders", "shop.test/groups", "grant-shop.test/groups"}
    assert returned.omitted["team/sys/policies/acl/home/folders"].endswith(", ".join(folders))


async def test_denials_follow_conflicting_names_and_renamed_aliases_need_consent(node, tmp_path):
    accessor = await enable_auth(node, "", "ldap")
    await node.request("update", "auth/ldap/config", url="ldap://127.0.0.1", userdn="dc=a")
    await create(node, "identity/entity-alias", name="ann", mount_accessor=accessor)
    await write_policy(node, "", "home", f"kv/{{{{identity.entity.aliases.{accessor}.name}}}}/*")
    await write_policy(node, "", "other", "kv/{{identity.entity.aliases.other.name}}/*")
    new_paths = set()
    for kind in ("entity", "group"):
        ids = [await create(node, f"identity/{kind}", name=name) for name in ("kim", "\u212aim")]
        new_paths.add(f"identity/{kind}/name/omitted-{max(ids)}")
    await write_policy(node, "", "names", "identity/+/name/kim")

    returned = await hand_back_node(node, tmp_path, "openbao")

    assert read_rules(returned, "names").keys() == {"identity/+/name/kim", *new_paths}
    assert [path for path in returned.omitted if path.endswith("/aliases")] == ["sys/policies/acl/home/aliases"]


async def test_template_that_reads_an_id_from_metadata_needs_consent(node, tmp_path):
    await create(node, "sys/namespaces/team")
    await create(node, "team/identity/group")
    barred = "identity/group/id/{{identity.entity.metadata.barred}}"
    await write_policy(node, "team/", "own", barred)
    await write_policy(node, "team/", "any", "identity/+/id/{{identity.entity.aliases.a.custom_metadata.owner}}")
    await write_policy(node, "", "parent", f"team/{barred}")
    await write_policy(node, "", "unchanged", barred)
    await write_policy(node, "team/", "unchanged", f"{barred}*", f"kv/{barred}")

    returned = await hand_back_node(node, tmp_path, "openbao")

    consents = {path.partition("/acl/")[2] for path in returned.omitted}
    assert consents == {"own/metadata", "any/metadata", "parent/metadata"}
