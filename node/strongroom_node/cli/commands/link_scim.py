"""`identity link-scim`: hand existing people and groups to a SCIM client, after a plan."""

from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.plans import YES, confirm_plan, report_success
from strongroom_node.cli.context import Context
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count


def _link(context: Context) -> int:
    path = f"identity/scim/client/{context.arguments[0]}/link"
    body: Body = {"unlink": context.flags.get_bool("unlink")}
    for noun in ("entity", "group"):
        if record_ids := context.flags.get_list(f"{noun}-id"):
            body[f"{noun}_ids"] = list(record_ids)
    plan = context.call("Error reading the plan", "PUT", path, body).data()
    if not plan["steps"]:
        return report_success(context, "Nothing is left to link.", plan)
    confirm_plan(context, [_describe_step(step) for step in plan["steps"]])
    result = context.call("Error applying the plan", "PUT", path, {**body, "plan_id": plan["plan_id"]}).data()
    count = format_count(sum(step["action"] != "skip" for step in result["steps"]), "step")
    rest = " Run the command again for the rest." if result["is_partial"] else ""
    return report_success(context, f"Applied {count}.{rest}", result)


def _describe_step(step: Body) -> str:
    details = [f"alias {step['alias']}"] if step["alias"] else []
    details += [f"policies {', '.join(step['policies'])}"] if step["policies"] else []
    subject = f"the {'entity' if step['kind'] == 'user' else 'group'} {step['name']}"
    subject += f" ({'; '.join(details)})" if details else ""
    if step["action"] == "merge":
        effect = ", which is disabled: their access ends" if step["into"]["disabled"] else ""
        return f"Merge {subject} into the user {step['into']['name']}{effect}"
    if step["action"] == "nest":
        return f"Replace the members of {subject} with the group {step['member_group']['name']}, which takes the alias"
    if step["action"] == "rename-alias":
        return f"Rename the alias of {subject} to {step['new_name']}"
    if step["action"] == "skip":
        return f"Skip {subject}: {step['reason']}"
    return f"{step['action'].title()} {subject}" + (f", and name it {step['new_name']}" if step["new_name"] else "")


LINK_SCIM: Final = Command(
    "[options] CLIENT",
    """Lets a SCIM client manage the people and groups that already exist on its auth method, so that
the identity provider can deactivate them. Needs read and update on each of them.

    $ vault identity link-scim -yes okta""",
    _link,
    flags=(
        FORMAT,
        Flag("entity-id", "Link only this entity. Can be repeated.", kind="strings"),
        Flag("group-id", "Link only this group. Can be repeated.", kind="strings"),
        Flag("unlink", "Make the named entities and groups ordinary ones again.", kind="bool"),
        YES,
    ),
    arguments_min=1,
    arguments_max=1,
)
