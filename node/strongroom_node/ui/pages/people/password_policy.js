// The policy that lets each user of a userpass mount change their own password.

import { loadCapabilities } from "../../api.js";
import { formatRule } from "../../copy_as.js";
import { BASE, readText } from "../policies/store.js";

const NAME = "own-password";

/** @type {(mountPath: string, accessor: string) => string} */
export const formatPasswordRule = (mountPath, accessor) =>
	formatRule(`${mountPath}users/{{identity.entity.aliases.${accessor}.name}}/password`, ["update"]);

/**
 * Return the `name` of a mount's policy, with the `request` that creates it if it is missing. Return null if the caller
 * can neither verify nor create it. A policy with other rules is never used, because it could grant anything.
 * @param {{path: string, accessor: string}} mount
 */
export async function findPasswordPolicy({ path, accessor }) {
	const policy = formatPasswordRule(path, accessor);
	const names = [NAME, `${NAME}-${accessor}`];
	const can = await loadCapabilities(names.map((name) => BASE + name));
	for (const name of names.filter((candidate) => can(BASE + candidate, "read"))) {
		const text = await readText(name);
		if (text?.trim() === policy) return { name, request: null };
		if (text === null && can(BASE + name, "create", "update"))
			return { name, request: { label: "Create the policy", method: "POST", path: BASE + name, body: { policy } } };
	}
	return null;
}
