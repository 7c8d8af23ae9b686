// Connect an identity provider's SCIM provisioning to an existing single sign-on.

import { list, OWN_WARNINGS, read, send, write } from "../../api.js";
import { catalog, refreshMounts } from "../../catalog.js";
import { Muted, Notice } from "../../components/basics.js";
import { runWithRollback, SelectField, TextField } from "../../components/job_form.js";
import { SecretValue } from "../../components/secret_value.js";
import { Table } from "../../components/table.js";
import { mapConcurrently } from "../../concurrency.js";
import { formatCLI } from "../../copy_as.js";
import { h } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { createGuide, Snippet } from "./guide.js";
import { createSaver, parseName } from "./resources.js";
import { TestResult } from "./result.js";

const POLICY = 'path "identity/scim/v2/*" { capabilities = ["read", "update", "patch", "delete"] }\n';
const ID_CLAIM = /^\/?(sub|oid)$/;
const ATTRIBUTES = [
	["", "Detect it"],
	["externalId", "An ID: Okta's sub, or Entra ID's oid"],
	["userName", "An email address or username"],
];

// While the role is open, anyone with auth/token/create/* can get a token from it that outlives their deactivation.
// It cannot be deleted, because that ends its token.
const CLOSED_ROLE = { allowed_entity_aliases: [], disallowed_policies_glob: ["*"] };
const buildOpenRole = (name) => ({
	orphan: true,
	token_period: "768h",
	allowed_entity_aliases: [name],
	disallowed_policies_glob: [],
});

const ClientFields = (state, mounts) => [
	!mounts.length && Notice("warning", "Set up single sign-on first."),
	TextField(state, "name", "Client name", {
		required: true,
		placeholder: "okta",
		help: "Enter an existing client to link more people, or to check it.",
	}),
	SelectField(
		state,
		"accessor",
		"Auth method",
		mounts.map(({ accessor, path }) => [accessor, path]),
		{ required: true },
	),
	SelectField(state, "attribute", "User claim of its roles", ATTRIBUTES),
];

/** Create the client with its policy, token role and token, and return the token's `auth`. */
async function createClient(path, name, settings, save) {
	await save([
		{ what: `policy ${name}`, path: `sys/policies/acl/${name}`, body: { policy: POLICY } },
		{ what: `token role ${name}`, path: `auth/token/roles/${name}`, body: buildOpenRole(name) },
	]);
	let auth;
	await runWithRollback(async (onFailure) => {
		onFailure(`policy and token role ${name}`, () => save([]));
		({ auth } = await write(`auth/token/create/${name}`, { entity_alias: name, policies: [name] }));
		onFailure("token", () => write("auth/token/revoke-accessor", { accessor: auth.accessor }));
		await write(`auth/token/roles/${name}`, CLOSED_ROLE);
		await write(path, { ...settings, access_grant_principal: auth.entity_id });
	});
	return auth;
}

/** Return the attribute that equals the names of a mount's logins. With the other, deactivations would miss people. */
async function detectAttribute(accessor) {
	const { path, type } = catalog.mounts.find((mount) => mount.accessor === accessor);
	if (type !== "oidc" && type !== "jwt") return "userName";
	const defaultRole = (await read(`${path}config`))?.default_role;
	const names = defaultRole ? [defaultRole] : (await list(`${path}role`)).keys;
	const roles = (await mapConcurrently(names, (name) => read(`${path}role/${name}`))).filter(Boolean);
	const attributes = new Set(roles.map((role) => (ID_CLAIM.test(role.user_claim) ? "externalId" : "userName")));
	if (attributes.size !== 1) throw new Error(`The roles of ${path} have no common user claim. Choose one.`);
	return [...attributes][0];
}

async function saveClient(state) {
	const name = parseName(state.name, "The client name");
	const path = `identity/scim/client/${name}`;
	const existing = await read(path);
	const stored = !state.tokens[path] && existing?.alias_attribute;
	const attribute = state.attribute || stored || (await detectAttribute(state.accessor));
	const settings = { alias_mount_accessor: state.accessor, alias_attribute: attribute };
	if (!existing) state.tokens[path] = await createClient(path, `scim-${name}`, settings, createSaver());
	else if (state.tokens[path]) await write(path, settings);
	else if (Object.entries(settings).some(([key, value]) => existing[key] !== value))
		throw new Error(`The client ${name} exists with another auth method or user claim. Choose those, or another name.`);
	const { problems } = await read(`${path}/status`);
	Object.assign(state, { path, settings, warning: problems.user_claim, outcome: null });
	await loadPlan(state);
}

async function loadPlan(state) {
	state.plan = (await write(`${state.path}/link`, {})).data;
}

async function applyPlan(state) {
	const { plan_id, is_partial } = state.plan;
	await write(`${state.path}/link`, { plan_id }).finally(() => loadPlan(state));
	if (is_partial) throw new Error("This part of the plan is applied. Review the next part.");
}

function describeAction({ action, new_name, into, member_group, reason }) {
	if (action === "nest") return `Replace its members with the group ${member_group.name}, which takes the alias`;
	if (action === "merge") return `Merge into ${into.name}${into.disabled ? ", whose access has ended" : ""}`;
	if (action === "rename-alias") return `Rename the alias to ${new_name}`;
	if (action === "skip") return `Skip: ${reason}`;
	return new_name ? `Link, and name it ${new_name}` : "Link";
}

const PLAN_COLUMNS = [
	{ title: "Name", cell: (row) => (row.kind === "group" ? `${row.name} (group)` : row.name) },
	{ title: "Alias", cell: (row) => row.alias },
	{ title: "Policies", cell: (row) => row.policies.join(", ") || Muted("None") },
	{ title: "Action", cell: describeAction },
];

const PlanFields = ({ plan, warning }) => [
	warning && Notice("warning", warning),
	h(
		"p",
		null,
		"The provider can offboard the people that you link, and decides who gets their and their groups' policies.",
	),
	plan.steps.length ? Table({ label: "Plan", rows: plan.steps, columns: PLAN_COLUMNS }) : Muted("Nothing to link"),
];

function formatTokenCommands(name, namespace) {
	const role = { method: "POST", path: `auth/token/roles/${name}` };
	const flags = ["role", "entity-alias", "policy"].map((flag) => `-${flag}=${name}`);
	const requests = [
		{ ...role, body: buildOpenRole(name) },
		{ cli: ["token", "create", ...flags], operands: [] },
		{ ...role, body: CLOSED_ROLE },
	];
	return requests.map((request) => formatCLI(request, namespace)).join("\n");
}

function ProviderFields(state) {
	const namespace = currentNamespace();
	const auth = state.tokens[state.path];
	const url = [location.origin, "v1", ...namespace.split("/").filter(Boolean), "identity/scim/v2"].join("/");
	return [
		h("p", null, "Enable provisioning at your provider, and assign everyone who may log in, with their groups."),
		state.settings.alias_attribute === "externalId"
			? Notice("info", "In Entra ID, map a user's objectId to externalId.")
			: Notice("info", "Map the email address or username with which people log in to userName."),
		Snippet({ title: "SCIM URL", text: url }),
		!auth &&
			Snippet({
				title: "Create another token",
				text: formatTokenCommands(`scim-${state.path.split("/").at(-1)}`, namespace),
				help: "Only if the provider has none, and this guide created the client. The last command closes the role.",
			}),
		auth && [
			h(
				"div",
				{ class: "field" },
				h("strong", null, "Bearer token, shown only now"),
				SecretValue("token", auth.client_token),
			),
			Snippet({
				title: "Renew the token",
				text: formatCLI({ cli: ["token", "renew", "-accessor", auth.accessor] }, namespace),
				help: "Providers do not renew tokens, so schedule this weekly.",
			}),
		],
		Snippet({
			title: "Reject other logins",
			text: formatCLI({ cli: ["write", state.path, "reject_unprovisioned_logins=true"] }, namespace),
			help: "Run this once the check passes.",
		}),
	];
}

async function checkStatus(state) {
	const { data, warnings } = await send({ method: "GET", path: `${state.path}/status`, ...OWN_WARNINGS });
	const { problems, matched_users } = data;
	const unproven = matched_users ? "" : "No provisioned user has logged in yet.";
	const reason = Object.values(problems).join(" ") || unproven;
	state.outcome = {
		title: reason ? "Provisioning is incomplete" : "The provider can offboard everyone",
		reason,
		warnings: warnings ?? [],
	};
}

export default async function open(page, connection) {
	await refreshMounts();
	const mounts = ["oidc", "jwt", "ldap", "okta"].flatMap((type) =>
		catalog.mounts.filter((mount) => mount.isAuth && mount.type === type),
	);
	const state = { accessor: mounts[0]?.accessor, attribute: "", tokens: {}, plan: null, warning: "" };
	return createGuide(page, connection, [
		{ title: "Client", view: () => ClientFields(state, mounts), submit: () => saveClient(state) },
		{ title: "Link", view: () => PlanFields(state), action: "Apply plan", submit: () => applyPlan(state) },
		{
			title: "Provider",
			view: () => ProviderFields(state),
			action: "Check",
			submit: () => checkStatus(state),
			result: () => TestResult(state.outcome),
		},
	]);
}
