// The fields that say what a connection may read, and the policy that grants exactly that.

import { catalog } from "../../catalog.js";
import { Notice } from "../../components/basics.js";
import { SelectField, TextField } from "../../components/job_form.js";
import { createPicker } from "../../components/picker.js";
import { formatPolicy } from "../../copy_as.js";
import { POLICIES } from "../../references.js";
import { buildRules, isKV, isVersioned } from "../policies/rules.js";
import { BASE } from "../policies/store.js";
import { Snippet } from "./guide.js";
import { choosePolicyName } from "./resources.js";

const NOT_LITERAL = "A policy would read part of this path as a wildcard or a template. Enter a plain path.";

/**
 * Create the fields. `levels` are keys of KV_LEVELS. `describe(name)` returns the `policies` of the role, the `resource`
 * of the new policy, and the `secret`: its `mount`, its `path` there, and the `apiPath` that reads it. It throws if the
 * input is unusable.
 * @param {{levels?: string[], placeholder?: string}} [options]
 */
export function createAccess({ levels = ["Read"], placeholder = "shop/prod/" } = {}) {
	const stores = catalog.mounts.filter(isKV);
	const state = { store: stores[0]?.path, secret: "", level: levels[0] };
	const existing = createPicker({ id: "role-policies", label: "Existing policies", source: POLICIES });
	function findSecret() {
		const path = state.secret.trim().replace(/^\/+(?=.)/, "");
		const mount = stores.find((store) => store.path === state.store);
		if (!path) return null;
		const relative = path === "/" ? "" : path;
		const apiPath = `${mount.path}${isVersioned(mount) ? "data/" : ""}${relative}`;
		const choice = { path: mount.path + relative, level: state.level, capabilities: [] };
		const isLiteral = formatPolicy({ method: "GET", path: apiPath }) !== null;
		return { mount, path: relative, apiPath, policy: isLiteral ? buildRules(choice, stores) : null };
	}
	async function describe(preferredName) {
		const secret = findSecret();
		if (secret && !secret.policy) throw new Error(NOT_LITERAL);
		if (!secret && !existing.values.length) throw new Error("Enter a secret or folder, or choose a policy.");
		const name = secret && (await choosePolicyName(preferredName));
		const resource = secret && { what: `policy ${name}`, path: BASE + name, body: { policy: secret.policy } };
		return { secret, resource, policies: [...(secret ? [name] : []), ...existing.values] };
	}
	function view() {
		const secret = findSecret();
		const help = "End a folder with a slash. Leave this empty to use only existing policies.";
		return [
			stores.length > 1 &&
				SelectField(
					state,
					"store",
					"Secrets engine",
					stores.map(({ path }) => path),
				),
			stores.length > 0 && TextField(state, "secret", `Secret or folder in ${state.store}`, { placeholder, help }),
			stores.length > 0 && levels.length > 1 && SelectField(state, "level", "Permissions", levels),
			secret &&
				(secret.policy ? Snippet({ title: "New policy", text: secret.policy }) : Notice("warning", NOT_LITERAL)),
			existing.view(),
		];
	}
	return { view, describe };
}
