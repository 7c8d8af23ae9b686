// The list of groups.

import { loadCapabilities } from "../../api.js";
import { Button, Muted } from "../../components/basics.js";
import { Empty, Page } from "../../components/page.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { createFilteredTable } from "./common.js";
import { compare, GROUP, listAll } from "./directory.js";
import { openGroup } from "./group.js";
import { openGroupEditor } from "./group_editor.js";

export default function openGroups(page) {
	if (page.path === GROUP) return openList(page);
	return page.path === "identity/group" || page.query.view === "edit" ? openGroupEditor(page) : openGroup(page);
}

async function openList({ signal }) {
	const [groups, can] = await Promise.all([listAll(GROUP, signal), loadCapabilities(["identity/group", `${GROUP}id`])]);
	const rows = groups.filter(({ name }) => name).sort((a, b) => compare(a.name, b.name));
	const countMembers = (group) => group.num_member_entities;
	const table = createFilteredTable({
		label: "Groups",
		searchText: ({ name }) => name,
		columns: [
			{
				title: "Name",
				cell: ({ id, name }) => (can(`${GROUP}id`, "read") ? h("a", { href: link(GROUP + id) }, name) : name),
				sortBy: ({ name }) => name,
			},
			{
				title: "Members set by",
				cell: ({ alias }) => (alias ? [alias.name, " ", Muted(alias.mount_path)] : "Operators"),
			},
			{
				title: "Members",
				class: "number",
				cell: (group) => countMembers(group).toLocaleString("en"),
				sortBy: countMembers,
			},
		],
	});
	const Create = () =>
		can("identity/group", "update") &&
		Button({ kind: "primary", icon: "plus", href: link("identity/group") }, "Create a group");
	return () =>
		Page(
			{
				title: "Groups",
				summary: "A group gives its policies to all its members.",
				requests: () => [{ method: "LIST", path: GROUP.slice(0, -1) }],
				actions: rows.length > 0 && Create(),
			},
			rows.length
				? table(rows)
				: Empty({
						icon: "group",
						title: "No groups yet",
						text: "Create one for each team. Pick its members by name, or let LDAP or an OIDC provider set them.",
						action: Create(),
					}),
		);
}
