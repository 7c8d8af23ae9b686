// Add a person: the entity, its alias, its memberships and its user, together.

import { loadCapabilities, read, remove, send, write, writeOnto } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Button, Field, Notice } from "../../components/basics.js";
import { JobForm, SelectField, TextField } from "../../components/job_form.js";
import { CodeBlock, Page } from "../../components/page.js";
import { createPicker } from "../../components/picker.js";
import { announce } from "../../components/status.js";
import { POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { cleanUp } from "../../warnings.js";
import { PolicyEffect, UnreadableGroups } from "./common.js";
import {
	changeMembers,
	collectPolicies,
	ENTITY,
	formatName,
	isSetByAuthMethod,
	MEMBERSHIPS,
	readGroups,
} from "./directory.js";
import { findPasswordPolicy, formatPasswordRule } from "./password_policy.js";
import { MembershipWarning } from "./team_names.js";

const LOOKUP = "identity/lookup/entity";
export const ADD_PATHS = ["identity/entity", "identity/entity-alias", LOOKUP];
const USERNAME = /^\w([\w.@-]*\w)?$/; // as `validate_username` on the server, which says only "unsupported path"
const PERSONAL_TYPES = ["userpass", "oidc", "ldap", "okta", "radius", "github", "jwt"];

/** Return the auth mounts at which the caller can add a login. A userpass mount has its `passwordPolicy`. */
async function loadMounts() {
	const candidates = PERSONAL_TYPES.flatMap((type) =>
		catalog.mounts.filter((mount) => mount.isAuth && mount.type === type),
	);
	const can = await loadCapabilities(candidates.map(({ path }) => `${path}users/name`));
	const mounts = candidates.filter(
		({ type, path }) => type !== "userpass" || can(`${path}users/name`, "read", "create"),
	);
	return Promise.all(
		mounts.map(async (mount) => ({
			...mount,
			passwordPolicy: mount.type === "userpass" ? await findPasswordPolicy(mount).catch(() => null) : null,
		})),
	);
}

export async function openAddPerson(page) {
	const mounts = await loadMounts();
	const { mount, user = "" } = page.query;
	const state = {
		name: user,
		username: user,
		password: "",
		mayChangePassword: true,
		isSaved: false,
		unfinished: null,
		inherited: { groups: [], isComplete: true },
	};
	state.mount = (mounts.find(({ path }) => path === mount) ?? mounts[0])?.path ?? "";
	const policies = createPicker({ id: "person-policies", label: "Own policies", source: POLICIES });
	const groups = createPicker({
		id: "person-groups",
		label: "Groups",
		source: MEMBERSHIPS,
		exclude: isSetByAuthMethod,
		onchange: loadInherited,
	});
	async function loadInherited(ids) {
		const inherited = await readGroups(ids, "parent_group_ids").catch(() => ({ groups: [], isComplete: false }));
		if (ids === groups.values) state.inherited = inherited;
	}
	const describe = () => describePerson(state, mounts, { policies, groups, isExisting: isExisting() });
	const isExisting = () => Boolean(user) && state.username === user && state.mount === mount;
	async function submit() {
		const id = await addPerson(state, describe(), isExisting());
		state.isSaved = true;
		navigate(ENTITY + id);
		announce(`Added ${state.name.trim()}.`);
	}
	const Fields = () => [
		TextField(state, "name", "Name", { required: true, placeholder: "Ann Lee" }),
		LoginFields(state, mounts, isExisting()),
		groups.view(),
		MembershipWarning(groups.values),
		policies.view(),
		PolicyEffect("This person will have these policies:", listPolicies(describe(), state.inherited.groups)),
		!state.inherited.isComplete && UnreadableGroups(),
	];
	page.guard(() => !state.isSaved && page.hasInput);
	return () =>
		Page(
			{ title: "Add a person", crumbs: [["identity/entity", ENTITY]], requests: () => listRequests(describe()) },
			JobForm(
				{ state, action: "Add person", submit, others: Button({ href: link(ENTITY) }, "Cancel") },
				state.unfinished
					? Notice("warning", `${state.unfinished.name} may have been added only in part. Add person completes it.`)
					: Fields(),
			),
		);
}

function describePerson(state, mounts, { policies, groups, isExisting }) {
	const mount = mounts.find(({ path }) => path === state.mount);
	const passwordPolicy = state.mayChangePassword && !isExisting ? mount?.passwordPolicy : null;
	const username = state.username.trim();
	return {
		name: state.name.trim(),
		mount,
		username: mount?.type === "userpass" ? username.toLowerCase() : username, // as in the path of its password
		password: state.password,
		passwordPolicy,
		policies: [...new Set([...policies.values, ...(passwordPolicy ? [passwordPolicy.name] : [])])],
		groupIDs: groups.values,
	};
}

// A policy that the form has yet to create would be marked as missing.
function listPolicies(person, groups) {
	const newName = person.passwordPolicy?.request && person.passwordPolicy.name;
	return collectPolicies([{ policies: person.policies.filter((name) => name !== newName) }, ...groups]);
}

function PasswordPermission(state, { path, accessor, passwordPolicy }) {
	if (!passwordPolicy)
		return h(
			"details",
			null,
			h("summary", null, "To change the password, this person needs a policy with this rule"),
			CodeBlock(formatPasswordRule(path, accessor), "the policy rule"),
		);
	return Field({
		id: "person-own-password",
		label: "May change their password",
		help: `${passwordPolicy.request ? "Creates and attaches" : "Attaches"} the policy ${passwordPolicy.name}.`,
		type: "checkbox",
		checked: state.mayChangePassword,
		onchange: (event) => (state.mayChangePassword = event.target.checked),
	});
}

function LoginFields(state, mounts, isExisting) {
	if (!mounts.length) {
		const enable = h("a", { href: link("sys/auth", { for: "person" }) }, "Enable an auth method");
		return Notice("info", "This person will have no login. ", enable, " such as userpass or OIDC first.");
	}
	const mount = mounts.find(({ path }) => path === state.mount);
	const hasPassword = mount.type === "userpass";
	return [
		SelectField(
			state,
			"mount",
			"Logs in with",
			mounts.map(({ path, description }) => [path, description ? `${path} (${description})` : path]),
		),
		TextField(state, "username", "Username", {
			required: true,
			help: isExisting
				? "This user exists, and keeps its password and policies."
				: !hasPassword && "Exactly as the auth method reports it.",
		}),
		hasPassword &&
			!isExisting &&
			TextField(state, "password", "Password", { required: true, type: "password", autocomplete: "new-password" }),
		hasPassword && !isExisting && PasswordPermission(state, mount),
	];
}

const listRequests = ({ name, mount, username, password, passwordPolicy, policies }) => [
	{ label: "Create the entity", method: "POST", path: "identity/entity", body: { name, policies } },
	mount && {
		label: "Create the alias",
		method: "POST",
		path: "identity/entity-alias",
		body: { name: username, mount_accessor: mount.accessor, canonical_id: "<entity ID>" },
	},
	passwordPolicy?.request,
	mount?.type === "userpass" && {
		label: "Create the user",
		method: "POST",
		path: `${mount.path}users/${username}`,
		body: { password },
		secrets: ["password"],
		capabilities: ["create"],
	},
];

// Each of the writes would silently change or move what exists under that name.
async function requireUnused({ name, mount, username }, newUserPath) {
	if (!name || (mount && !username)) throw new Error("The name and the username cannot be blank.");
	if ((await write(LOOKUP, { name })).data) throw new Error(`A person named ${name} already exists.`);
	if (!mount) return;
	const { data: owner } = await write(LOOKUP, { alias_name: username, alias_mount_accessor: mount.accessor });
	if (owner) throw new Error(`The login ${username} already belongs to ${formatName(owner)}.`);
	if (!newUserPath) return;
	if (!USERNAME.test(username))
		throw new Error("A username may have only letters, digits and _, and between them . - and @. It has no spaces.");
	if (await read(newUserPath)) throw new Error(`The user ${username} already exists. Choose it in the list of people.`);
}

// The policy may have been written since the form was opened. People share it, so a rollback does not delete it.
async function ensurePasswordPolicy({ mount, passwordPolicy }) {
	const current = await findPasswordPolicy(mount);
	if (current?.name !== passwordPolicy.name)
		throw new Error(`The policy ${passwordPolicy.name} has changed. Open this form again.`);
	if (current.request) await send(current.request);
}

/** Write what is still missing of a person, and record the `id` in it. With `isRetry`, an earlier write may have succeeded. */
async function completePerson(person, isRetry) {
	const { name, mount, username, password, policies, groupIDs, newUserPath } = person;
	const entity = isRetry ? (await write(LOOKUP, person.id ? { id: person.id } : { name })).data : null;
	// The alias is written only once the ID is known, so such an entity is a colleague's.
	if (entity?.aliases.length && !person.id) throw new Error(`A person named ${name} already exists.`);
	person.id = entity?.id ?? (await writeOnto(null, "identity/entity", { name, policies })).data.id;
	if (mount && !entity?.aliases.length)
		await write("identity/entity-alias", { name: username, mount_accessor: mount.accessor, canonical_id: person.id });
	for (const groupID of groupIDs) await changeMembers(groupID, { added: [person.id] });
	// Last, so that the user cannot log in before the MFA enforcements of the groups apply.
	if (newUserPath && !(isRetry && (await read(newUserPath)))) await writeOnto(null, newUserPath, { password });
}

// A user without its entity could log in without the MFA enforcements of the groups.
async function rollBack({ id, newUserPath }) {
	if (newUserPath && (await read(newUserPath))) throw new Error("The user exists.");
	if (id) await cleanUp(() => remove(ENTITY + id)); // with its alias and memberships
}

/** Add a person, and return their ID. If a write's outcome is unknown, the next call completes `state.unfinished`. */
async function addPerson(state, described, isExisting) {
	const { mount, username } = described;
	const newUserPath = mount?.type === "userpass" && !isExisting && `${mount.path}users/${username}`;
	const person = state.unfinished ?? { ...described, newUserPath };
	if (!state.unfinished) {
		await requireUnused(person, newUserPath);
		if (person.passwordPolicy) await ensurePasswordPolicy(person);
	}
	try {
		await completePerson(person, Boolean(state.unfinished));
		return person.id;
	} catch (error) {
		const isUnknown = error.status === 0 || error.status >= 500;
		state.unfinished = isUnknown
			? person
			: await rollBack(person).then(
					() => null,
					() => person,
				);
		throw error;
	}
}
