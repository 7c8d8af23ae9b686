// Read entities, users and groups, and change memberships.

import { list, loadCapabilities, read, writeOnto } from "../../api.js";
import { catalog } from "../../catalog.js";
import { mapConcurrently } from "../../concurrency.js";
import { shortenUUIDs } from "../../format.js";
import { retryIfChanged } from "../../merge.js";
import { GROUPS, getChoices } from "../../references.js";

/** @import { Source } from "../../references.js" */

export const ENTITY = "identity/entity/id/";
export const GROUP = "identity/group/id/";
const ALIASES = "identity/entity-alias/id/";
const TYPES_NAMED_BY_ID = ["approle", "kubernetes", "ldap", "oidc", "jwt"];
const PAGE_KEYS = 5000;
const ROLES_MAX = 200; // read one by one to find the role of a service account
const MACHINE_TYPES = ["approle", "aws", "azure", "cert", "gcp", "kubernetes"];
const GENERATED_NAME = /^entity_[0-9a-f]{8}(\.\w+)?$|^entity_[0-9a-f-]{36}$/;

export const { compare } = new Intl.Collator("en", { numeric: true });

/** Return all entries of a list, each with its `key_info` and its key as `id`. */
export async function listAll(path, signal) {
	const entries = new Map();
	for (let after = ""; ; ) {
		const { keys, key_info: info } = await list(path, { after, limit: PAGE_KEYS }, signal);
		const count = entries.size;
		for (const id of keys) entries.set(id, { ...info[id], id });
		// A path without pagination returns all keys every time.
		if (keys.length !== PAGE_KEYS || entries.size === count) return [...entries.values()];
		after = keys.at(-1);
	}
}

export const isApplication = ({ aliases }) =>
	aliases?.length > 0 && aliases.every((alias) => MACHINE_TYPES.includes(alias.mount_type));

/** Return the name of a login. That of an AppRole is its role ID, which is half of a credential. */
export function formatLogin({ mount_type: type, name, metadata }) {
	if (type === "approle") return metadata?.role_name ?? "AppRole";
	const { service_account_namespace: namespace, service_account_name: account } = metadata ?? {};
	return type === "kubernetes" && account ? `${namespace}/${account}` : name;
}

export const hasGeneratedName = ({ name }) => GENERATED_NAME.test(name);

// A role that identifies people by an ID can map their readable names to metadata.
const findClaimedName = ({ mount_type: type, name, metadata }) =>
	["oidc", "jwt"].includes(type) && !name.includes("@") && (metadata?.username ?? metadata?.email);

/** Return an entity's name. If a login generated that name, return the login with its auth method instead. */
export function formatName(entity) {
	if (!hasGeneratedName(entity)) return shortenUUIDs(entity.name);
	const [alias] = entity.aliases ?? [];
	if (!alias) return `Entity ${entity.name.slice("entity_".length).slice(0, 8)}`;
	return `${findClaimedName(alias) || shortenUUIDs(formatLogin(alias))} (${alias.mount_path?.slice("auth/".length, -1) || "disabled mount"})`;
}

/** Return the name to type in a confirmation: that of `formatName`, without the auth method or an ellipsis. */
export function formatTypedName(entity) {
	const [alias] = entity.aliases ?? [];
	return hasGeneratedName(entity) && alias ? findClaimedName(alias) || formatLogin(alias) : entity.name;
}

/** Return the path of the user behind an alias, or null. With a slash, the name would address another path. */
export const findUserPath = ({ mount_type: type, mount_path: mount, name }) =>
	type === "userpass" && mount && !name.includes("/") ? `${mount}users/${name.toLowerCase()}` : null;

/** Return the paths of the users or roles through which an alias may log in. Kubernetes does not record its role. */
async function listLoginPaths(alias) {
	const { mount_type: type, mount_path: mount, metadata } = alias;
	const role = metadata?.role_name ?? metadata?.role;
	if (!mount) return [];
	if (type !== "kubernetes") return [findUserPath(alias) ?? (role && `${mount}role/${role}`)].filter(Boolean);
	const base = `${mount}role/`;
	if (!(await loadCapabilities([base]))(base, "list")) return [];
	return (await list(base, { limit: ROLES_MAX })).keys.map((name) => base + name);
}

function admitsAlias(role, { mount_type: type, metadata }) {
	const binds = (field, name) => role[field]?.some((bound) => bound === "*" || bound === name);
	return (
		type !== "kubernetes" ||
		(binds("bound_service_account_names", metadata?.service_account_name) &&
			binds("bound_service_account_namespaces", metadata?.service_account_namespace))
	);
}

/** Return the `policies` that an entity's next login adds, and the `path` of the first readable user or role that has them. */
export async function readLogin(id) {
	const entity = (await loadCapabilities([ENTITY + id]))(ENTITY + id, "read") ? await read(ENTITY + id) : null;
	for (const alias of entity?.aliases ?? []) {
		const paths = await listLoginPaths(alias);
		const can = await loadCapabilities(paths);
		let hasMatch = false;
		const logins = await mapConcurrently(paths, async (path) => {
			const role = !hasMatch && can(path, "read") && (await read(path));
			if (!role || !admitsAlias(role, alias)) return null;
			hasMatch = true;
			const policies = [...(role.token_no_default_policy ? [] : ["default"]), ...(role.token_policies ?? [])];
			return { path, policies: [...new Set(policies)] };
		});
		if (hasMatch) return logins.find(Boolean);
	}
	return { path: null, policies: ["default"] };
}

// The list of entities omits the metadata of aliases, which has the names of people, roles and service accounts.
async function addAliasMetadata(aliases, signal) {
	if (!aliases.length || !(await loadCapabilities([ALIASES]))(ALIASES, "list")) return;
	const metadata = new Map((await listAll(ALIASES, signal)).map((alias) => [alias.id, alias.metadata]));
	for (const alias of aliases) alias.metadata = metadata.get(alias.id);
}

/** Return all entities, sorted by their `title`. */
export async function listEntities(signal) {
	const entities = (await listAll(ENTITY, signal)).filter((entity) => entity.name);
	const aliases = entities.flatMap((entity) => entity.aliases);
	await addAliasMetadata(
		aliases.filter(({ mount_type: type }) => TYPES_NAMED_BY_ID.includes(type)),
		signal,
	);
	return entities.map((entity) => ({ ...entity, title: formatName(entity) })).sort((a, b) => compare(a.title, b.title));
}

/** Return the users that have no entity yet, in the form of entities without an ID. */
export async function listUnlinkedUsers(entities, signal) {
	const mounts = catalog.mounts.filter((mount) => mount.type === "userpass");
	const can = await loadCapabilities(mounts.map(({ path }) => `${path}users/`));
	const linked = new Set(entities.flatMap((entity) => entity.aliases.map(findUserPath)));
	const listable = mounts.filter(({ path }) => can(`${path}users/`, "list"));
	const aliases = await mapConcurrently(listable, async ({ path, accessor, type }) =>
		(await listAll(`${path}users/`, signal)).map(({ id }) => ({
			name: id,
			mount_path: path,
			mount_accessor: accessor,
			mount_type: type,
		})),
	);
	return aliases
		.flat()
		.filter((alias) => !linked.has(findUserPath(alias)))
		.map((alias) => ({ id: null, title: alias.name, aliases: [alias] }));
}

/** @type {Source} */
export const PEOPLE = {
	key: "people",
	noun: "person",
	isID: true,
	target: (id) => ENTITY + id,
	async load() {
		if (!(await loadCapabilities([ENTITY]))(ENTITY, "list")) throw new Error("The token may not list entities.");
		return (await listEntities()).map(({ id, title, aliases, disabled }) => ({
			value: id,
			name: title,
			detail: disabled ? "Disabled" : aliases[0]?.mount_path,
			isDisabled: disabled,
		}));
	},
};

/** @type {Source} */
export const MEMBERSHIPS = {
	...GROUPS,
	key: "memberships",
	async load() {
		if (!(await loadCapabilities([GROUP]))(GROUP, "list")) throw new Error("The token may not list groups.");
		return (await listAll(GROUP)).map(({ id, name, alias }) => ({ value: id, name, detail: alias?.mount_path }));
	},
};

/** Return whether an auth method adds the members of a group among `MEMBERSHIPS`. */
export const isSetByAuthMethod = (id) => Boolean(getChoices(MEMBERSHIPS).find(id)?.detail);

/**
 * Read groups, and any that their field `relation` leads to. `isComplete` is false if the token may not read one.
 * @param {string[]} ids
 * @param {"parent_group_ids" | "member_group_ids"} [relation]
 */
export async function readGroups(ids, relation) {
	const groups = [];
	const seen = new Set();
	let isComplete = true;
	for (let level = [...new Set(ids)]; level.length; ) {
		for (const id of level) seen.add(id);
		const can = await loadCapabilities(level.map((id) => GROUP + id));
		const readable = level.filter((id) => can(GROUP + id, "read"));
		isComplete &&= readable.length === level.length;
		groups.push(...(await mapConcurrently(readable, (id) => read(GROUP + id))).filter(Boolean));
		level = [...new Set(groups.flatMap((group) => group[relation] ?? []))].filter((id) => !seen.has(id));
	}
	return { groups, isComplete };
}

/** Return the policies of some entities or groups. */
export const collectPolicies = (records) => [...new Set(records.flatMap((record) => record.policies ?? []))].sort();

/** Return the values of `values` that `others` lacks. */
export function subtract(values, others) {
	const excluded = new Set(others);
	return (values ?? []).filter((value) => !excluded.has(value));
}

/** Add and remove members. The API takes the whole list, so read it again to keep what others have changed meanwhile. */
export const changeMembers = (groupID, changes) => retryIfChanged(() => writeMembers(groupID, changes));

async function writeMembers(groupID, { added = [], removed = [] }) {
	const group = await read(GROUP + groupID);
	if (!group) throw new Error("One of the groups does not exist.");
	if (group.type === "external" && added.length)
		throw new Error(`${group.name} is an external group: its auth method sets the members.`);
	const members = new Set([...subtract(group.member_entity_ids, removed), ...added]);
	const confirmation = group.type === "external" && { remove_external_members: true };
	await writeOnto(group, GROUP + groupID, { member_entity_ids: [...members], ...confirmation });
}
