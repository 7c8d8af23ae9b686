// Add a team to an OIDC mount, and convert a mount that has one role for each team.

import { list, read, writeOnto } from "../../api.js";
import { runWithRollback } from "../../components/job_form.js";
import { mapConcurrently } from "../../concurrency.js";
import { grantToGroup } from "./external_group.js";
import {
	admitEveryone,
	admitGroups,
	buildRole,
	checkConvertible,
	checkExtensible,
	extendRole,
	haveSameSettings,
	isTeamRole,
	listBoundGroups,
	selectFields,
} from "./oidc_role.js";
import { updateShared } from "./resources.js";

/** @import { OnUndo } from "./resources.js" */

/**
 * Read the shared `role`, if it exists. If it is a team's role, `others` are those of the other `roles` that can
 * be merged into it.
 * `userClaim` is that of the mount's roles: with another one, everyone would get a second entity.
 */
export async function readRoles(mountPath, roleName) {
	const role = await read(`${mountPath}role/${roleName}`);
	const names = !role || isTeamRole(role) ? (await list(`${mountPath}role`)).keys : [];
	const otherNames = names.filter((name) => name !== roleName);
	const roles = await mapConcurrently(otherNames, async (name) => ({
		name,
		role: await read(`${mountPath}role/${name}`),
	}));
	const others = roles.filter((other) => role && isTeamRole(other.role) && haveSameSettings(role, other.role));
	const userClaim = (role ?? roles.find((other) => other.role?.role_type === "oidc")?.role)?.user_claim;
	return { role, roles, others, userClaim };
}

// Going back does not undo this: people who have logged in since then depend on the groups.
const convertTeamRoles = (mountPath, shared, others) =>
	runWithRollback(async (onFailure) => {
		const teams = [shared, ...others].flatMap(({ name, role }) =>
			listBoundGroups(role).map((alias, index) => ({
				mountPath,
				alias,
				name: index ? `${name}-${index + 1}` : name,
				policies: role.token_policies,
			})),
		);
		for (const team of teams) await grantToGroup(team, onFailure);
		const groups = teams.map(({ alias }) => alias);
		const converted = { ...admitGroups(selectFields(shared.role), groups), token_policies: [] };
		await writeOnto(shared.role, `${mountPath}role/${shared.name}`, converted);
	});

/**
 * Let a `group` log in and get `policies`, or everyone if it is null. `settings` are those of `buildRole`. `merged`
 * names the other teams' roles that the user has agreed to merge.
 * @param {{mountPath: string, roleName: string, name: string, group: string | null, policies: string[], settings: any, merged: string[]}} team
 * @param {OnUndo} onUndo
 */
export async function addTeam({ mountPath, roleName, name, group, policies, settings, merged }, onUndo) {
	let { role, roles, others } = await readRoles(mountPath, roleName);
	if (role) checkExtensible(roleName, role, settings.groupsClaim || "groups");
	if (isTeamRole(role)) checkConvertible(roleName, role, roles);
	others = others.filter((other) => merged.includes(other.name));
	const path = `${mountPath}role/${roleName}`;
	if (isTeamRole(role)) {
		await convertTeamRoles(mountPath, { name: roleName, role }, others);
		role = await read(path);
	}
	if (group !== null) await grantToGroup({ mountPath, alias: group, name, policies }, onUndo);
	const base = role ? extendRole(role, settings) : buildRole(settings);
	const body = group === null ? admitEveryone(base, policies) : admitGroups(base, [group]);
	await updateShared({ what: `role ${roleName}`, path, body, basis: role }, role && selectFields(role), onUndo);
}
