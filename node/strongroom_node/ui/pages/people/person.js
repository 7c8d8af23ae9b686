// One person: logins, groups, policies with their origin, MFA and tokens.

import { loadCapabilities, read } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { Badge, Button, Muted, Notice } from "../../components/basics.js";
import { Empty, Page, Section } from "../../components/page.js";
import { Reference, References } from "../../components/picker.js";
import { Value } from "../../components/record.js";
import { startScan } from "../../components/scan.js";
import { reportErrors } from "../../components/status.js";
import { Properties, Table } from "../../components/table.js";
import { GROUPS, POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { session } from "../../session.js";
import { REVOKE_OWNER } from "../leases.js";
import { openPersonMFA } from "../mfa/person.js";
import { AllOperations, UnreadableGroups } from "./common.js";
import { ENTITY, findUserPath, formatLogin, formatName, GROUP, readGroups } from "./directory.js";
import { loadLockouts } from "./lockouts.js";
import { OFFBOARD, offboardPerson, showReport } from "./offboard.js";
import {
	deletePerson,
	editPerson,
	listOwners,
	OWNERS,
	revokeTokens,
	setPassword,
	toggleDisabled,
} from "./person_actions.js";

const EXPLAIN = "sys/explain";

export async function openPerson({ path, signal }) {
	const entity = await read(path, {}, signal);
	const crumbs = [["identity/entity/", ENTITY], [entity ? `name/${entity.name}` : `id/${path.slice(ENTITY.length)}`]];
	if (!entity) return () => Page({ title: "Not found", crumbs }, Empty({ icon: "user", title: "No such person" }));
	const userPaths = entity.aliases.map(findUserPath).filter(Boolean);
	const [can, membership, mfa, lockouts] = await Promise.all([
		loadCapabilities([
			path,
			OWNERS,
			`${REVOKE_OWNER}id`,
			EXPLAIN,
			OFFBOARD + entity.id,
			...userPaths.flatMap((user) => [user, `${user}/password`]),
		]),
		readGroups(entity.group_ids, "parent_group_ids"),
		openPersonMFA(entity),
		loadLockouts(signal),
	]);
	const users = await Promise.all(
		userPaths.filter((user) => can(user, "read")).map(async (user) => ({ path: user, data: await read(user) })),
	);
	const tokens = hasEndpoint(`${OWNERS}{owner}`) && can(OWNERS, "list", "sudo") && scanTokens(entity, signal);
	const canDelete = [path, ...userPaths].every((target) => can(target, "delete"));
	const canOffboard = (...needs) =>
		hasEndpoint(`${OFFBOARD}{entity_id}`) && can(OFFBOARD + entity.id, "read", "sudo", ...needs);
	const Explain = () =>
		can(EXPLAIN, "update", "sudo") &&
		Button({ kind: "quiet", icon: "help", href: link(EXPLAIN, { entity: entity.id }) }, "Check a request");
	const Revoke = () =>
		tokens.items?.length > 0 &&
		can(`${REVOKE_OWNER}id`, "update", "sudo") &&
		Button({ kind: "danger", icon: "trash", onclick: () => revokeTokens(entity) }, "Revoke all");
	return () =>
		Page(
			{
				title: formatName(entity),
				badge: entity.disabled
					? Badge("danger", "Disabled")
					: lockouts.find(entity.aliases).length > 0 && Badge("warning", "Locked out"),
				crumbs,
				requests: () => [{ method: "GET", path }],
				actions: [
					can(path, "update") && [
						Button({ icon: "edit", onclick: () => editPerson(entity, membership) }, "Edit"),
						Button({ onclick: () => toggleDisabled(entity) }, entity.disabled ? "Enable" : "Disable"),
					],
					entity.disabled && canOffboard() && Button({ onclick: () => showReport(entity) }, "What to rotate"),
					canOffboard("update") &&
						can(path, "update") &&
						Button({ kind: "danger", onclick: reportErrors(() => offboardPerson(entity)) }, "Offboard"),
					canDelete &&
						Button(
							{ kind: "danger", icon: "trash", onclick: reportErrors(() => deletePerson(entity, canOffboard())) },
							"Delete",
						),
				],
			},
			entity.id === session.token.entity_id &&
				!can(path, "update") &&
				Notice("info", "This is you, and your policies do not let you edit yourself. Ask another administrator."),
			mfa.Warning(),
			Properties([
				["Groups", References(GROUPS, entity.direct_group_ids)],
				entity.inherited_group_ids.length > 0 && ["Through them", References(GROUPS, entity.inherited_group_ids)],
				entity.metadata && ["Metadata", Value("metadata", entity.metadata, {})],
			]),
			Section({ title: "Logins" }, Logins(entity, can, users, lockouts)),
			Section(
				{ title: "Policies", actions: Explain() },
				Policies(entity, membership.groups, users),
				!membership.isComplete && UnreadableGroups(),
			),
			mfa.Section(),
			tokens &&
				Section(
					{ title: "Live tokens", actions: Revoke() },
					tokens.view(Tokens, () => Muted("None")),
				),
			h("div", null, AllOperations(path)),
		);
}

function Logins(entity, can, users, lockouts) {
	if (!entity.aliases.length) return Muted("None, so this person cannot log in.");
	const isDeleted = (alias) => users.some(({ path, data }) => !data && path === findUserPath(alias));
	function Action(alias) {
		const path = findUserPath(alias);
		if (isDeleted(alias)) return Badge("warning", "The user does not exist");
		const onclick = () => setPassword(entity, alias, can);
		return path && can(`${path}/password`, "update") && Button({ onclick }, "Set password");
	}
	return Table({
		label: "Logins",
		rows: entity.aliases,
		columns: [
			{ title: "Name", cell: (alias) => h("div", { class: "row" }, formatLogin(alias), lockouts.Unlock([alias])) },
			{
				title: "Auth method",
				cell: ({ mount_path: path }) => (path ? h("a", { href: link(path) }, path) : "Disabled"),
			},
			{ title: "Actions", class: "end", cell: Action },
		],
	});
}

function Policies(entity, groups, users) {
	const Origin = (kind, text, path) => h("span", null, `${kind} `, h("a", { href: link(path) }, text));
	const sources = [
		{ policies: entity.policies, origin: h("span", null, "Own policy") },
		...groups.map(({ id, name, policies }) => ({ policies, origin: Origin("Group", name, GROUP + id) })),
		...users.map(({ path, data }) => ({ policies: data?.token_policies, origin: Origin("Logins as", path, path) })),
	];
	const grants = sources.flatMap(({ policies, origin }) => (policies ?? []).map((name) => ({ name, origin })));
	const rows = [...Map.groupBy(grants, ({ name }) => name)].sort(([a], [b]) => a.localeCompare(b));
	const Origins = ([, entries]) =>
		h(
			"span",
			{ class: "people-logins" },
			entries.map(({ origin }) => origin),
		);
	return [
		rows.length > 0 &&
			Table({
				label: "Policies",
				rows,
				columns: [
					{ title: "Policy", cell: ([name]) => Reference(POLICIES, name) },
					{ title: "Comes from", cell: Origins },
				],
			}),
		h("p", { class: "help" }, "A login normally adds the default policy, and those of its role in the auth method."),
	];
}

const scanTokens = (entity, signal) =>
	startScan({ signal, pageSize: Infinity, step: (after) => listOwners(entity, after, signal) });

function Tokens(entries) {
	const sum =
		(name) =>
		([, steps]) =>
			steps.reduce((total, [, owner]) => total + owner[name], 0).toLocaleString("en");
	return Table({
		label: "Live tokens",
		rows: [...Map.groupBy(entries, ([id]) => id)],
		columns: [
			{ title: "Login", cell: ([id, [[, owner]]]) => h("a", { href: link(OWNERS + id) }, owner.name) },
			{ title: "Tokens", class: "number", cell: sum("tokens") },
			{ title: "Leased secrets", class: "number", cell: sum("secrets") },
		],
	});
}
