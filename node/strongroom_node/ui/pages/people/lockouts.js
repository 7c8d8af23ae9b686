// Logins that are locked out after too many failures.

import { loadCapabilities, PREVIEW, read, write } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Button } from "../../components/basics.js";
import { announce, reportErrors } from "../../components/status.js";
import { reload } from "../../router.js";

const LOCKED = "sys/locked-users";

// The server counts failures regardless of case and accents.
const formatKey = (accessor, name) => `${accessor}/${name.normalize("NFKD").replace(/\p{M}/gu, "").toUpperCase()}`;

async function listLockouts(signal) {
	if (!(await loadCapabilities([LOCKED]))(LOCKED, "read")) return [];
	// Only the active node has lockouts, and a secondary site shows people without it.
	const data = await read(LOCKED, null, signal, PREVIEW).catch(() => null);
	const entries = data?.by_namespace.flatMap((namespace) => namespace.mount_accessors) ?? [];
	return entries.flatMap(({ mount_accessor: accessor, alias_identifiers: names }) => {
		const mount = catalog.mounts.find((each) => each.accessor === accessor);
		return names.map((name) => ({ name, mount_accessor: accessor, mount_path: mount?.path, mount_type: mount?.type }));
	});
}

/**
 * Load the lockouts, in the form of aliases. `find(aliases)` returns those of some logins, and `Unlock(aliases)` draws
 * the button that clears them.
 */
export async function loadLockouts(signal) {
	const all = await listLockouts(signal);
	const byKey = new Map(all.map((lockout) => [formatKey(lockout.mount_accessor, lockout.name), lockout]));
	const formatPrefix = (lockout) => `${LOCKED}/${lockout.mount_accessor}/unlock/`;
	const can = await loadCapabilities(all.map((lockout) => `${formatPrefix(lockout)}name`));
	// An LDAP alias can differ from the username, which is in its metadata.
	const listKeys = (alias) =>
		[alias.name, alias.metadata?.name ?? alias.name].map((name) => formatKey(alias.mount_accessor, name));
	const find = (aliases) => [...new Set(aliases.flatMap(listKeys))].flatMap((key) => byKey.get(key) ?? []);
	function Unlock(aliases) {
		const lockouts = find(aliases).filter((lockout) => can(`${formatPrefix(lockout)}name`, "update"));
		async function unlock() {
			for (const lockout of lockouts) await write(formatPrefix(lockout) + lockout.name);
			announce("Unlocked the login.");
			reload();
		}
		return lockouts.length > 0 && Button({ onclick: reportErrors(unlock) }, "Unlock");
	}
	return { all, find, Unlock };
}
