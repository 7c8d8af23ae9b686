// Recognize what the Terraform module for teams creates, and warn that it reverts changes.
// The module marks nothing but the names: see people.tf and applications.tf in deploy/terraform.

import { catalog } from "../../catalog.js";
import { Notice } from "../../components/basics.js";
import { getChoices } from "../../references.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { GROUP, MEMBERSHIPS } from "./directory.js";

/** The levels of access, the lowest first, with their names in the policy form. */
export const LEVELS = { read: "Read", write: "Read and write", delete: "Read, write and delete" };

const NAME = "[a-z0-9]+(?:[_-][a-z0-9]+)*";
const GRANT = new RegExp(`^team\\.(?<team>${NAME})\\.(?<environment>${NAME})\\.(?<level>read|write|delete)$`);
const APPLICATION = new RegExp(
	`^app\\.(?<team>${NAME})\\.(?<application>${NAME})\\.(?<environment>${NAME})(?:\\.[0-9a-f]{16})?$`,
);

/** Return the `team`, `environment` and `level` of a team's group, or undefined for any other group. */
export const parseTeamGroup = ({ name = "", type = "", alias = null }) =>
	type === "external" || alias?.name ? undefined : name.match(GRANT)?.groups;

/** Return whether a group is a team's, or stands for a group of the provider that a team names. */
export const isManagedGroup = (/** @type {any} */ group) =>
	Boolean(parseTeamGroup(group)) || group.name === `sso.${group.alias?.name}`;

/** Return the `team`, `application` and `environment` in the name of an application's policy, or undefined. */
export const parseApplicationPolicy = (/** @type {string} */ name) => name.match(APPLICATION)?.groups;

export const TeamLink = (/** @type {string} */ team) =>
	catalog.can(GROUP, "list") ? h("a", { href: link(GROUP, { team }) }, team) : team;

const ADVICE = "The next terraform apply reverts a change made here, so edit the teams file instead.";
const Warning = (...subject) =>
	Notice("warning", h("strong", null, "Managed by Terraform."), " ", subject, " ", ADVICE);

export const TeamWarning = () => Warning("The teams file sets the members, groups and policies of this team.");

/** Draw a warning if Terraform manages the group. */
export function GroupWarning(/** @type {any} */ group) {
	const grant = parseTeamGroup(group);
	if (grant) return Warning("This group belongs to the team ", TeamLink(grant.team), ".");
	return (
		isManagedGroup(group) &&
		Notice(
			"warning",
			h("strong", null, "Managed by Terraform."),
			" The teams file sets the name of this group, and its teams. Policies that you add here are kept.",
		)
	);
}

/** Draw a warning if Terraform manages one of the groups with these IDs, whose members are about to change. */
export function MembershipWarning(/** @type {string[]} */ ids) {
	const managed = ids.map((id) => getChoices(MEMBERSHIPS).find(id)?.name).filter((name) => parseTeamGroup({ name }));
	return managed.length > 0 && Warning(`The teams file sets the members of ${managed.join(", ")}.`);
}

/** Return whether a policy is an application's. Others also start names with `app.`, so the rules must match too. */
export function isApplicationPolicy(/** @type {string} */ name, /** @type {string | null} */ text) {
	const app = parseApplicationPolicy(name);
	return Boolean(app && text?.includes(`/data/${app.team}/${app.environment}/${app.application}`));
}

/** Draw a warning if Terraform manages the policy. */
export function PolicyWarning(/** @type {string} */ name, /** @type {string | null} */ text) {
	const team = isApplicationPolicy(name, text) ? parseApplicationPolicy(name).team : name.match(GRANT)?.groups.team;
	return team && text !== null && Warning("This policy belongs to the team ", TeamLink(team), ".");
}
