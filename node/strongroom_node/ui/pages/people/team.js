// One team of the Terraform module: who has which level in each environment, and the groups and policies behind that.

import { Muted } from "../../components/basics.js";
import { Empty, Page, Section } from "../../components/page.js";
import { Reference, References } from "../../components/picker.js";
import { Table } from "../../components/table.js";
import { mapConcurrently } from "../../concurrency.js";
import { GROUPS, getChoices, POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { findStage } from "../kv/comparison.js";
import { readText } from "../policies/store.js";
import { describeMember, Member } from "./common.js";
import { compare, GROUP, listAll, PEOPLE, readGroups } from "./directory.js";
import { isApplicationPolicy, LEVELS, parseApplicationPolicy, parseTeamGroup, TeamWarning } from "./team_names.js";

const ignoreUnlessRateLimited = (error) => (error.retryAfterSeconds ? Promise.reject(error) : null);
const rankLevel = ({ level }) => Object.keys(LEVELS).indexOf(level);
const compareEnvironments = (a, b) => findStage(a) - findStage(b) || compare(a, b);

/** Return `{name, grants, environments}` for each team among `groups`. A grant is a group with its environment and level. */
function collectTeams(/** @type {any[]} */ groups) {
	const grants = groups
		.map((group) => ({ ...group, ...parseTeamGroup(group) }))
		.filter(({ team }) => team)
		.sort(
			(a, b) =>
				compare(a.team, b.team) || compareEnvironments(a.environment, b.environment) || rankLevel(a) - rankLevel(b),
		);
	return [...Map.groupBy(grants, ({ team }) => team)].map(([name, own]) => ({
		name,
		grants: own,
		environments: [...new Set(own.map(({ environment }) => environment))],
	}));
}

/** Return the teams among `groups`, and those that have only applications and so no group. */
export async function loadTeams(/** @type {any[]} */ groups, /** @type {AbortSignal} */ signal) {
	const teams = collectTeams(groups);
	const namesWithGroups = new Set(teams.map(({ name }) => name));
	await getChoices(POLICIES).loaded;
	/** @type {any[]} */
	const applications = getChoices(POLICIES)
		.choices.map((/** @type {any} */ choice) => ({ ...choice, ...parseApplicationPolicy(choice.value) }))
		.filter(({ team }) => team && !namesWithGroups.has(team));
	async function addTeam([name, own]) {
		const [{ value, isDenied }] = own;
		if (!isDenied && !isApplicationPolicy(value, await readText(value).catch(ignoreUnlessRateLimited))) return;
		const environments = [...new Set(own.map(({ environment }) => environment))].sort(compareEnvironments);
		teams.push({ name, grants: [], environments });
	}
	await mapConcurrently([...Map.groupBy(applications, ({ team }) => team)], addTeam, signal);
	return teams.sort((a, b) => compare(a.name, b.name));
}

/** Return the people and groups in `grants`, each with its highest level by environment. */
function collectMembers(grants, allGroups) {
	const members = new Map();
	function add(id, { environment, level }, description) {
		if (!members.has(id)) members.set(id, { id, ...description, levels: new Map() });
		members.get(id).levels.set(environment, level); // the grants are sorted by level
	}
	for (const grant of grants) {
		for (const id of grant.member_entity_ids ?? []) add(id, grant, describeMember(id));
		for (const id of grant.member_group_ids ?? [])
			add(id, grant, { title: allGroups.find((group) => group.id === id)?.name ?? id, isGroup: true });
	}
	return [...members.values()].sort((a, b) => compare(a.title, b.title));
}

const Members = (members, environments) =>
	Table({
		label: "Members",
		rows: members,
		columns: [
			{
				title: "Member",
				cell: (row) => (row.isGroup ? [Reference(GROUPS, row.id), " ", Muted("group")] : Member(row)),
			},
			...environments.map((title) => ({ title, cell: ({ levels }) => LEVELS[levels.get(title)] ?? Muted("None") })),
		],
	});

const Grants = (grants) =>
	Table({
		label: "Groups and policies",
		rows: grants,
		columns: [
			{ title: "Environment", cell: ({ environment }) => environment },
			{ title: "Level", cell: ({ level }) => LEVELS[level] },
			{ title: "Group", cell: ({ id }) => Reference(GROUPS, id) },
			{
				title: "Policies",
				cell: (grant) => ("policies" in grant ? References(POLICIES, grant.policies) : Muted("Not read")),
			},
		],
	});

const Applications = (policies) =>
	Table({
		label: "Applications",
		rows: [...Map.groupBy(policies, (name) => parseApplicationPolicy(name).application)],
		columns: [
			{ title: "Application", cell: ([name]) => name },
			{ title: "Policies", cell: ([, names]) => References(POLICIES, names) },
		],
	});

export async function openTeam({ query: { team: name }, signal }) {
	const [allGroups] = await Promise.all([
		listAll(GROUP, signal),
		getChoices(PEOPLE).loaded,
		getChoices(POLICIES).loaded,
	]);
	const team = collectTeams(allGroups).find((each) => each.name === name);
	const applicationPolicies = getChoices(POLICIES)
		.choices.map(({ value }) => value)
		.filter((policy) => parseApplicationPolicy(policy)?.team === name);
	const header = { title: `Team ${name}`, crumbs: [["identity/group/", GROUP]] };
	if (!team && !applicationPolicies.length) return () => Page(header, Empty({ icon: "group", title: "No such team" }));
	const { groups, isComplete } = await readGroups(team?.grants.map(({ id }) => id) ?? []);
	const grants = team?.grants.map((grant) => ({ ...grant, ...groups.find(({ id }) => id === grant.id) })) ?? [];
	const members = collectMembers(grants, allGroups);
	return () =>
		Page(
			{ ...header, requests: () => [{ method: "LIST", path: GROUP.slice(0, -1) }] },
			TeamWarning(),
			Section(
				{ title: "Members" },
				members.length > 0 ? Members(members, team.environments) : isComplete && Muted("None"),
				!isComplete &&
					h("p", { class: "help" }, "Your token may not read all of the groups, so there can be more members."),
			),
			applicationPolicies.length > 0 && Section({ title: "Applications" }, Applications(applicationPolicies)),
			grants.length > 0 && Section({ title: "Groups and policies" }, Grants(grants)),
		);
}
