// Run a test login, and describe its result for `TestResult`.

import { write } from "../../api.js";
import { Muted } from "../../components/basics.js";
import { References } from "../../components/picker.js";
import { formatSpan } from "../../format.js";
import { POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { link } from "../../router.js";

/** @import { Outcome } from "./result.js" */

export const LOGIN_FAILED = "The login failed";

/** Remove the API's field names, which a remedy has in parentheses. A guide's fields have labels instead. */
export const removeFieldNames = (/** @type {string} */ remedy) => remedy.replace(/ \([a-z_]+\)/g, "");

const Groups = (names) =>
	h(
		"div",
		{ class: "row" },
		names.map((name) => h("span", { class: "chip" }, name)),
	);

function listWarnings({ policies, capabilities }) {
	if (policies.every((name) => name === "default")) return ["This login gets no policy except default."];
	const denied = Object.keys(capabilities).filter((path) => !capabilities[path].includes("read"));
	return denied.map((path) => `This login cannot read ${path}.`);
}

/**
 * Send the login `data` to `path` without getting a token, and report the capabilities on `paths`.
 * @param {{path: string, data: object, operation?: string, paths?: (string | undefined)[]}} login
 * @returns {Promise<Outcome & {groups?: string[]}>}
 */
export async function testLogin({ paths = [], ...login }) {
	const { data } = await write("sys/test-login", { ...login, paths: paths.filter(Boolean) });
	const { claims, groups } = data;
	if (!data.succeeded)
		return { title: LOGIN_FAILED, reason: data.reason, remedy: removeFieldNames(data.remedy), claims };
	const identity = [
		data.entity_id && [
			"Name",
			h("a", { href: link(`identity/entity/id/${data.entity_id}`) }, data.display_name || data.alias),
		],
		groups.length > 0 && ["Groups", Groups(groups)],
		["Policies", References(POLICIES, data.policies)],
		["Token TTL", [formatSpan(data.ttl), Muted(" (a test issues no token)")]],
	].filter(Boolean);
	return {
		title: "The login works",
		warnings: listWarnings(data),
		identity,
		groups,
		claims,
		access: data.capabilities,
	};
}

/** Return a warning if a successful test login lacks `group`, whose alias matches in any case. */
export function describeMissingGroup(/** @type {string[] | undefined} */ groups, /** @type {string} */ group) {
	if (!groups || groups.some((name) => name.toLowerCase() === group.toLowerCase())) return null;
	return `The user is not in the group ${group}. Test with a member, or go back and correct the group's name.`;
}
