// Which logins an enforcement covers, and who could not pass it.

import { list } from "../../api.js";
import { formatLabel } from "../../format.js";
import { listAll, listEntities, listUnlinkedUsers, readGroups } from "../people/directory.js";

export const METHODS = "identity/mfa/method/";
export const TOTP = `${METHODS}totp/`;
export const ENFORCEMENTS = "identity/mfa/login-enforcement/";
const IDS_PER_PREFIX = 16; // IDs that differ only in their last hexadecimal digit

export const formatMethod = ({ name, type = "totp", issuer }) => name || issuer || formatLabel(type);

/** Return the path that lists the entities that are enrolled in a TOTP method. */
export const formatEnrolledPath = (methodID) => `${TOTP}${methodID}/entities/`;

export async function isEnrolled(methodID, entityID) {
	const { keys } = await list(formatEnrolledPath(methodID), { after: entityID.slice(0, -1), limit: IDS_PER_PREFIX });
	return keys.includes(entityID);
}

/** Return whether an enforcement covers a login through this alias, because of its auth method. */
export const coversAlias = (enforcement, alias) =>
	enforcement.auth_method_accessors.includes(alias.mount_accessor) ||
	enforcement.auth_method_types.includes(alias.mount_type);

/**
 * Return the people whom an enforcement covers, and those of them who are `lockedOut`: all its methods are TOTP, and they
 * are enrolled in none. `methods` are all MFA methods.
 */
export async function computeCoverage(enforcement, methods, signal) {
	const chosen = methods.filter(({ id }) => enforcement.mfa_method_ids.includes(id));
	const hasService = chosen.some(({ type }) => type !== "totp");
	const [entities, { groups, isComplete }, ...enrollments] = await Promise.all([
		listEntities(signal),
		readGroups(enforcement.identity_group_ids, "member_group_ids"),
		...(hasService ? [] : chosen).map(({ id }) => listAll(formatEnrolledPath(id), signal)),
	]);
	const ids = new Set([
		...enforcement.identity_entity_ids,
		...groups.flatMap((group) => group.member_entity_ids ?? []),
	]);
	const covered = [...entities, ...(await listUnlinkedUsers(entities, signal))].filter(
		({ id, aliases }) => ids.has(id) || aliases.some((alias) => coversAlias(enforcement, alias)),
	);
	const enrolled = new Set(enrollments.flat().map(({ id }) => id));
	return {
		covered,
		lockedOut: hasService ? [] : covered.filter(({ id }) => !enrolled.has(id)),
		hasService,
		isComplete,
	};
}
