// The external group of a team. Unlike a role's policies, it shows on a person's page, and can approve requests.

import { read, remove, write, writeOnto } from "../../api.js";
import { findMount } from "../../catalog.js";
import { updateShared } from "./resources.js";

/** @import { OnUndo } from "./resources.js" */

const GROUP = "identity/group/id/";

const lookUpGroup = async (query) => (await write("identity/lookup/group", query))?.data;

// A write with an existing name would change that group.
async function chooseName(name, mountPath) {
	const candidates = [name, `${mountPath.split("/").at(-2)}-${name}`];
	for (const candidate of candidates) if (!(await lookUpGroup({ name: candidate }))) return candidate;
	throw new Error(`The groups ${candidates.join(" and ")} already exist. Choose another name.`);
}

/**
 * Add `policies` to the group that the mount reports as `alias`. If there is none, create it with the `name`.
 * @param {{mountPath: string, alias: string, name: string, policies: string[]}} team
 * @param {OnUndo} onUndo
 */
export async function grantToGroup({ mountPath, alias, name, policies }, onUndo) {
	const { accessor } = findMount(mountPath);
	const group = await lookUpGroup({ alias_name: alias, alias_mount_accessor: accessor });
	if (group) {
		const path = GROUP + group.id;
		const basis = await read(path);
		const before = { policies: basis?.policies ?? [] };
		const body = { policies: [...new Set([...before.policies, ...policies])] };
		return updateShared({ what: `group ${group.name}`, path, body, basis }, before, onUndo);
	}
	const body = { name: await chooseName(name, mountPath), type: "external", policies };
	const { id } = (await writeOnto(null, "identity/group", body)).data;
	onUndo(`group ${body.name}`, () => remove(GROUP + id));
	await write("identity/group-alias", { name: alias, mount_accessor: accessor, canonical_id: id });
}
