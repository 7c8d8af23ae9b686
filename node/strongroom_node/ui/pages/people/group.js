// One group: its policies, and its members by name.

import { loadCapabilities, read, send } from "../../api.js";
import { Badge, Button, Muted } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Page, Section } from "../../components/page.js";
import { createPicker, References } from "../../components/picker.js";
import { announce } from "../../components/status.js";
import { Properties } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { GROUPS, getChoices, POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { link, navigate, reload } from "../../router.js";
import {
	AllOperations,
	createFilteredTable,
	describeMember,
	Member,
	PolicyEffect,
	UnreadableGroups,
} from "./common.js";
import { changeMembers, collectPolicies, compare, GROUP, PEOPLE, readGroups, subtract } from "./directory.js";
import { GroupWarning, isManagedGroup } from "./team_names.js";

export async function openGroup({ path, signal }) {
	const [group, can] = await Promise.all([read(path, {}, signal), loadCapabilities([path]), getChoices(PEOPLE).loaded]);
	const crumbs = [["identity/group/", GROUP], [group ? `name/${group.name}` : `id/${path.slice(GROUP.length)}`]];
	if (!group) return () => Page({ title: "Not found", crumbs }, Empty({ icon: "group", title: "No such group" }));
	const ancestors = await readGroups(group.parent_group_ids ?? [], "parent_group_ids");
	const policies = collectPolicies([group, ...ancestors.groups]);
	const inherited = subtract(policies, group.policies);
	const Effect = (text) => [PolicyEffect(text, policies), !ancestors.isComplete && UnreadableGroups()];
	const canChange = can(path, "update");
	const members = (group.member_entity_ids ?? []).map(describeMember).sort((a, b) => compare(a.title, b.title));
	const Remove = (member) =>
		Button({ "aria-label": `Remove ${member.title}`, onclick: () => removeMember(group, member, Effect) }, "Remove");
	const table = createFilteredTable({
		label: "Members",
		searchText: ({ title }) => title,
		columns: [{ title: "Name", cell: Member }, canChange && { title: "Actions", class: "end", cell: Remove }],
	});
	return () =>
		Page(
			{
				title: group.name,
				badge: group.type === "external" && Badge("", "External"),
				crumbs,
				requests: () => [{ method: "GET", path }],
				actions: [
					can(path, "delete") && Button({ kind: "danger", icon: "trash", onclick: () => deleteGroup(group) }, "Delete"),
					can(path, "update") && Button({ icon: "edit", href: link(path, { view: "edit" }) }, "Edit"),
				],
			},
			GroupWarning(group),
			Properties([
				["Policies", References(POLICIES, group.policies)],
				inherited.length > 0 && ["Inherited policies", References(POLICIES, inherited)],
				group.parent_group_ids && ["Member of", References(GROUPS, group.parent_group_ids)],
				group.member_group_ids?.length > 0 && ["Subgroups", References(GROUPS, group.member_group_ids)],
				group.alias.name && ["Members set by", [group.alias.name, " ", Muted(group.alias.mount_path)]],
			]),
			Section(
				{
					title: pluralize(members.length, "member"),
					actions:
						canChange &&
						group.type !== "external" &&
						Button({ kind: "primary", icon: "plus", onclick: () => addMembers(group, Effect) }, "Add members"),
				},
				members.length > 0 && table(members),
			),
			h("div", null, AllOperations(path)),
		);
}

async function addMembers(group, Effect) {
	const current = new Set(group.member_entity_ids);
	const picker = createPicker({
		id: "group-members",
		label: "People",
		source: PEOPLE,
		required: true,
		exclude: (id) => current.has(id),
	});
	const isDone = await confirmAction({
		title: `Add members to ${group.name}`,
		text: () =>
			h(
				"div",
				{ class: "people-dialog" },
				GroupWarning(group),
				picker.view(),
				Effect("All their tokens get these policies:"),
			),
		action: "Add",
		kind: "primary",
		run: () => changeMembers(group.id, { added: picker.values }),
	});
	if (!isDone) return;
	announce(`Added ${pluralize(picker.values.length, "member")}.`);
	reload();
}

async function removeMember(group, { id, title }, Effect) {
	const isDone = await confirmAction({
		title: `Remove ${title} from ${group.name}?`,
		text: () => [
			group.type !== "external" && GroupWarning(group),
			Effect("Their tokens lose these policies, unless they also have them in another way:"),
			group.type === "external" &&
				h("p", null, "Remove them at the provider too, or their next login adds them again."),
		],
		action: "Remove",
		run: () => changeMembers(group.id, { removed: [id] }),
	});
	if (!isDone) return;
	announce(`Removed ${title}.`);
	reload();
}

async function deleteGroup(group) {
	const members = pluralize(group.member_entity_ids?.length ?? 0, "member");
	const subgroups = pluralize(group.member_group_ids?.length ?? 0, "subgroup");
	const isDone = await confirmAction({
		title: `Delete ${group.name}?`,
		text: [
			`Its ${members} and ${subgroups} lose its policies, and its MFA enforcements no longer apply to them.`,
			isManagedGroup(group) && " Terraform manages this group, and creates it again unless you edit the teams file.",
		],
		action: "Delete",
		name: group.name,
		run: () => send({ method: "DELETE", path: GROUP + group.id, ownWarnings: /^the members of the deleted group.*/ }),
	});
	if (!isDone) return;
	navigate(GROUP);
	announce(`Deleted ${group.name}.`);
}
