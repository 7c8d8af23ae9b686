// Which logins an enforcement covers, and who could not pass it.

import { list } from "../../api.js";
import { formatLabel } from "../../format.js";
import { listAll, listEntities, listUnlinkedUsers, readGroups } from "../people/directory.js";

export const METHODS = "identity/mfa/method/";
export const TOTP = `${METHODS}totp/`;
export const WEBAUTHN = `${METHODS}webauthn/`;
export const ENFORCEMENTS = "identity/mfa/login-enforcement/";
const IDS_PER_PREFIX = 16; // IDs that differ only in their last hexadecimal digit

export const formatMethod = ({ name, type = "totp", issuer }) => name || issuer || formatLabel(type);

export const isPasskeyMethod = ({ type }) => type === "webauthn";
/** Return whether an external service, rather than this server, knows who is enrolled in a method. */
export const isService = (method) => method.type !== "totp" && !isPasskeyMethod(method);
export const formatType = ({ type }) =>
	({ totp: "Authenticator app (TOTP)", webauthn: "Passkey" })[type] ?? formatLabel(type);

/** Return the path that lists the entities that are enrolled in a TOTP or passkey method. */
export const formatEnrolledPath = ({ type, id }) => `${METHODS}${type}/${id}/entities/`;

export async function isEnrolled(method, entityID) {
	const { keys } = await list(formatEnrolledPath(method), { after: entityID.slice(0, -1), limit: IDS_PER_PREFIX });
	return keys.includes(entityID);
}

/** Return whether an enforcement covers a login through this alias, because of its auth method. */
export const coversAlias = (enforcement, alias) =>
	enforcement.auth_method_accessors.includes(alias.mount_accessor) ||
	enforcement.auth_method_types.includes(alias.mount_type);

/**
 * Return the people whom an enforcement covers, and those of them who are `lockedOut`: none of its methods is a service,
 * and they are enrolled in none. `methods` are all MFA methods.
 */
export async function computeCoverage(enforcement, methods, signal) {
	const chosen = methods.filter(({ id }) => enforcement.mfa_method_ids.includes(id));
	const hasService = chosen.some(isService);
	const [entities, { groups, isComplete }, ...enrollments] = await Promise.all([
		listEntities(signal),
		readGroups(enforcement.identity_group_ids, "member_group_ids"),
		...(hasService ? [] : chosen).map((method) => listAll(formatEnrolledPath(method), signal)),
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
		canSelfEnroll: chosen.some((method) => method.enable_self_enrollment),
		isComplete,
	};
}
