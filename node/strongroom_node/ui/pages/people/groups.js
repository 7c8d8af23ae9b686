// The list of groups. Those of the Terraform module are shown as teams.

import { loadCapabilities } from "../../api.js";
import { Button, Muted } from "../../components/basics.js";
import { Empty, Page, Section } from "../../components/page.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { createFilteredTable } from "./common.js";
import { compare, GROUP, listAll } from "./directory.js";
import { openGroup } from "./group.js";
import { openGroupEditor } from "./group_editor.js";
import { loadTeams, openTeam } from "./team.js";
import { parseTeamGroup, TeamLink } from "./team_names.js";

export default function openGroups(page) {
	if (page.path === GROUP) return page.query.team ? openTeam(page) : openList(page);
	return page.path === "identity/group" || page.query.view === "edit" ? openGroupEditor(page) : openGroup(page);
}

const createTeamTable = () =>
	createFilteredTable({
		label: "Teams",
		searchText: (team) => [team, ...team.grants].map(({ name }) => name).join(" "),
		columns: [
			{ title: "Name", cell: ({ name }) => TeamLink(name), sortBy: ({ name }) => name },
			{ title: "Environments", cell: ({ environments }) => environments.join(", ") },
			{ title: "Members set by", cell: () => "Terraform" },
		],
	});

async function openList({ signal }) {
	const [groups, can] = await Promise.all([listAll(GROUP, signal), loadCapabilities(["identity/group", `${GROUP}id`])]);
	const teams = await loadTeams(groups, signal);
	const teamTable = createTeamTable();
	const rows = groups.filter((group) => group.name && !parseTeamGroup(group)).sort((a, b) => compare(a.name, b.name));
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
	const isEmpty = !teams.length && !rows.length;
	return () =>
		Page(
			{
				title: "Groups",
				summary: "A group gives its policies to all its members.",
				requests: () => [{ method: "LIST", path: GROUP.slice(0, -1) }],
				actions: !isEmpty && Create(),
			},
			teams.length > 0 && Section({ title: "Teams" }, teamTable(teams)),
			rows.length > 0 && (teams.length ? Section({ title: "Other groups" }, table(rows)) : table(rows)),
			isEmpty &&
				Empty({
					icon: "group",
					title: "No groups yet",
					text: "Create one for each team. Pick its members by name, or let LDAP or an OIDC provider set them.",
					action: Create(),
				}),
		);
}
