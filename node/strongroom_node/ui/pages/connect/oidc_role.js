// The one role through which all teams of an OIDC mount log in. This module does no I/O.
//
// The role admits the teams' groups, and each team's policies are on its external group.
// See docs/design/access.md#guided-single-sign-on.

// Without this claim, a user who can edit their address could log in as another person's entity. Cognito sends text.
const VERIFIED_EMAIL = { email_verified: [true, "true"] };
const RESTRICTIONS = ["token_bound_cidrs", "bound_subject", "max_age"];
const ENTRA_HOST = /^(login\.microsoftonline\.(com|us)|login\.partner\.microsoftonline\.cn|sts\.windows\.net)$/;

const unite = (...lists) => [...new Set(lists.flat())];
const omit = (record, name) => Object.fromEntries(Object.entries(record ?? {}).filter(([key]) => key !== name));

/**
 * Return a claim that SCIM can send too. Approvers and auditors see its value, so an email address is preferred.
 * Entra ID verifies none, and its `sub` differs for each application.
 */
export function chooseUserClaim(issuer, scopes) {
	if (ENTRA_HOST.test(new URL(issuer).hostname)) return "oid";
	return scopes.includes("email") ? "email" : "sub";
}

/** Return a warning for a Keycloak group that is not named by its full path, or null. */
export const describeAmbiguousGroup = (issuer, group) =>
	/\/realms\/[^/]+\/?$/.test(issuer) && !group.startsWith("/")
		? `Keycloak's group names are not unique: ${group} also admits every subgroup of that name. Turn on “Full group path” in the mapper, and use the path, such as /${group}.`
		: null;

/** Return the groups in a login's claims. `name` may be a JSON pointer. */
export function listClaimedGroups(claims, name) {
	const decode = (key) => key.replaceAll("~1", "/").replaceAll("~0", "~");
	const keys = name.startsWith("/") ? name.slice(1).split("/").map(decode) : [name];
	return [keys.reduce((value, key) => value?.[key], claims)].flat().filter((each) => each && typeof each === "string");
}

/** Return a role without policies, which admits no group yet. */
export const buildRole = ({ userClaim, groupsClaim, scopes, redirectURIs }) => ({
	role_type: "oidc",
	allowed_redirect_uris: redirectURIs,
	oidc_scopes: scopes,
	user_claim: userClaim,
	groups_claim: groupsClaim,
	claim_mappings: userClaim === "email" ? {} : { email: "email", preferred_username: "username" },
	bound_claims: { ...(groupsClaim && { [groupsClaim]: [] }), ...(userClaim === "email" && VERIFIED_EMAIL) },
	token_policies: [],
	token_ttl: "8h",
	token_max_ttl: "24h",
});

/** Return the fields that the guide changes in an existing role, and those that a write resets if it omits them. */
export const selectFields = (role) => ({
	role_type: role.role_type,
	callback_mode: role.callback_mode,
	oidc_disable_confirmation: role.oidc_disable_confirmation,
	allowed_redirect_uris: role.allowed_redirect_uris ?? [],
	oidc_scopes: role.oidc_scopes ?? [],
	groups_claim: role.groups_claim,
	bound_claims: role.bound_claims ?? {},
	token_policies: role.token_policies ?? [],
});

/** Return the groups that a role admits, or null if it admits users of any group. */
export function listBoundGroups(role) {
	const bound = role.bound_claims?.[role.groups_claim];
	return bound === undefined ? null : [bound].flat();
}

/** Return whether a role has the policies of particular groups, which any group that is added to it would get too. */
export const isTeamRole = (role) => Boolean(role && listBoundGroups(role) && role.token_policies?.length);

/** Return whether two team roles differ only in groups and policies, so that merging them removes no restriction. */
export function haveSameSettings(first, second) {
	const describe = ({ token_policies, policies, allowed_redirect_uris, ...role }) =>
		JSON.stringify({ ...role, bound_claims: omit(role.bound_claims, role.groups_claim) });
	return describe(first) === describe(second);
}

/** Throw if the guide cannot add a team to an existing role without changing what others get. */
export function checkExtensible(name, role, groupsClaim) {
	const reason = [
		role.role_type !== "oidc" && "is not for logins in a browser",
		role.bound_claims_type === "glob" && listBoundGroups(role) && "matches its groups by pattern",
		!role.groups_claim && role.bound_claims?.[groupsClaim] && "binds groups, but has no groups claim",
	].find(Boolean);
	if (reason) throw new Error(`The role ${name} ${reason}. Edit that role, or go back and enter another mount path.`);
}

/** Throw if another role would give a team's policies without its role's restrictions, once they are on a group. */
export function checkConvertible(name, role, otherRoles) {
	const differs = (first, second) => JSON.stringify([first].flat()) !== JSON.stringify([second].flat());
	for (const { name: otherName, role: other } of otherRoles) {
		const sharesEntities = other?.user_claim === role.user_claim;
		if (!sharesEntities && !other?.groups_claim) continue;
		const fields = RESTRICTIONS.filter((key) => [role[key]].flat().some(Boolean) && differs(role[key], other[key]));
		const claims = Object.keys(omit(role.bound_claims, role.groups_claim))
			.filter((claim) => sharesEntities || claim !== "email_verified")
			.filter((claim) => differs(role.bound_claims[claim], other.bound_claims?.[claim]));
		const missing = [...fields, ...claims.map((claim) => `bound_claims.${claim}`)].join(", ");
		if (missing)
			throw new Error(
				`The role ${otherName} would grant the policies of ${name} without its ${missing}. Restrict both alike, or choose another default role.`,
			);
	}
}

/** Return the role so that it also admits `groups`. */
export function admitGroups(role, groups) {
	const bound = listBoundGroups(role);
	return bound ? { ...role, bound_claims: { ...role.bound_claims, [role.groups_claim]: unite(bound, groups) } } : role;
}

/** Return the role so that it admits users of any group, and grants `policies` to all of them. */
export const admitEveryone = (role, policies) => ({
	...role,
	bound_claims: omit(role.bound_claims, role.groups_claim),
	token_policies: unite(role.token_policies, policies),
});

/** Return an existing role's fields, with what a login from this page and with groups needs. */
export function extendRole(role, { groupsClaim, scopes, redirectURIs }) {
	const fields = selectFields(role);
	return {
		...fields,
		allowed_redirect_uris: unite(fields.allowed_redirect_uris, [redirectURIs[0]]),
		...(groupsClaim &&
			!role.groups_claim && { groups_claim: groupsClaim, oidc_scopes: unite(fields.oidc_scopes, scopes) }),
	};
}
