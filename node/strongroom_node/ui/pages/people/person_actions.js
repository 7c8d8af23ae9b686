// The dialogs that change a person.

import { list, read, remove, write, writeOnto } from "../../api.js";
import { Button } from "../../components/basics.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { createPicker } from "../../components/picker.js";
import { announce } from "../../components/status.js";
import { createRebase, retryIfChanged, selectChanges } from "../../merge.js";
import { POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { navigate, reload } from "../../router.js";
import { session } from "../../session.js";
import { revokeOwners } from "../leases.js";
import { BASE as POLICY } from "../policies/store.js";
import { listOwnPolicies } from "../policies/suggested_rule.js";
import { PolicyEffect, UnreadableGroups } from "./common.js";
import {
	changeMembers,
	collectPolicies,
	ENTITY,
	findUserPath,
	formatName,
	formatTypedName,
	isSetByAuthMethod,
	MEMBERSHIPS,
	readGroups,
	subtract,
} from "./directory.js";
import { OFFBOARD, SurvivingTokens } from "./offboard.js";
import { createPasswordForm } from "./password_form.js";
import { MembershipWarning } from "./team_names.js";

export const OWNERS = "sys/leases/owners/";

const describeSelf = (entity) => (entity.id === session.token.entity_id ? " That includes your own token." : "");

/** Edit the name, groups and policies. `membership` has the current groups, as `readGroups` returns them. */
export function editPerson(entity, membership) {
	const path = ENTITY + entity.id;
	const state = { name: entity.name, membership };
	const policies = createPicker({
		id: "person-policies",
		label: "Own policies",
		source: POLICIES,
		values: entity.policies,
	});
	const groups = createPicker({
		id: "person-groups",
		label: "Groups",
		source: MEMBERSHIPS,
		exclude: isSetByAuthMethod,
		values: entity.direct_group_ids,
		async onchange(ids) {
			const loaded = await readGroups(ids, "parent_group_ids").catch(() => ({ groups: [], isComplete: false }));
			if (ids === groups.values) state.membership = loaded;
		},
	});
	const rebase = createRebase({ name: entity.name, base: entity, read: () => read(path) });
	async function update() {
		const edited = { name: state.name.trim(), policies: policies.values };
		const { changes, current } = await rebase(selectChanges(entity, edited));
		if (Object.keys(changes).length) await writeOnto(current, path, changes);
	}
	async function submit() {
		await retryIfChanged(update);
		for (const id of subtract(groups.values, entity.direct_group_ids)) await changeMembers(id, { added: [entity.id] });
		for (const id of subtract(entity.direct_group_ids, groups.values))
			await changeMembers(id, { removed: [entity.id] });
		announce(`Saved ${state.name.trim()}.`);
		reload();
	}
	const before = collectPolicies([entity, ...membership.groups]);
	openDialog(`Edit ${formatName(entity)}`, (close) => {
		const after = collectPolicies([{ policies: policies.values }, ...state.membership.groups]);
		const isRenamed = state.name.trim() !== entity.name;
		return JobForm(
			{ state, action: "Save", submit, others: Button({ onclick: () => close() }, "Cancel") },
			h(
				"div",
				{ class: "people-dialog" },
				TextField(state, "name", "Name", {
					required: true,
					help: isRenamed && "Policies with the template identity.entity.name will match other paths.",
				}),
				groups.view(),
				MembershipWarning([...new Set(groups.values).symmetricDifference(new Set(entity.direct_group_ids))]),
				policies.view(),
				PolicyEffect("All their tokens gain:", subtract(after, before)),
				PolicyEffect("All their tokens lose:", subtract(before, after)),
				!state.membership.isComplete && UnreadableGroups(),
			),
		);
	});
}

export function setPassword(entity, alias, can) {
	const path = findUserPath(alias);
	const needsCurrent = entity.id === session.token.entity_id && !can(`${path}/password`, "sudo");
	const form = createPasswordForm(path, "Set password", { needsCurrent, onsaved: reload });
	openDialog(`Set the password of ${alias.name}`, form);
}

export async function toggleDisabled(entity) {
	const action = entity.disabled ? "Enable" : "Disable";
	const isDone = await confirmAction({
		title: `${action} ${formatName(entity)}?`,
		text: entity.disabled
			? "They can log in again, and their unexpired tokens work again, unless they were offboarded."
			: `They cannot log in, and the tokens of their logins are rejected until you enable them again. Their leased secrets, such as database users, work until you revoke them under Live tokens.${describeSelf(entity)}`,
		action,
		kind: entity.disabled ? "primary" : "danger",
		run: () => write(ENTITY + entity.id, { disabled: !entity.disabled }),
	});
	if (isDone) reload();
}

/** Scan one step of the leases, and return the `[id, totals]` of the entity's logins as `items`. */
export async function listOwners(entity, after, signal) {
	const { key_info: owners, next, hidden } = await list(OWNERS, { after }, signal);
	return { items: Object.entries(owners).filter(([, owner]) => owner.entity_id === entity.id), next, hidden };
}

export async function revokeTokens(entity) {
	const isDone = await confirmAction({
		title: `Revoke the tokens of ${formatName(entity)}?`,
		text: [
			"This revokes the tokens of all their logins, with the child tokens and leased secrets.",
			entity.id === session.token.entity_id && " The token of this session stays valid.",
			!entity.disabled && " They can log in again unless you disable them.",
		],
		action: "Revoke all",
		name: "revoke",
		async run() {
			// The page's own scan may be incomplete, or older than the latest login.
			const ids = new Set();
			let after = "";
			do {
				const step = await listOwners(entity, after);
				for (const [id] of step.items) ids.add(id);
				after = step.next;
			} while (after);
			await revokeOwners([...ids]);
		},
	});
	if (isDone) reload();
}

export async function deletePerson(entity, canReadPlan) {
	const plan = canReadPlan ? await read(OFFBOARD + entity.id, { report: false }) : null;
	const userPaths = entity.aliases.map(findUserPath).filter(Boolean);
	const policies = await listOwnPolicies(entity);
	const isDone = await confirmAction({
		title: `Delete ${formatName(entity)}?`,
		text: [
			`This deletes ${["the entity with its memberships and MFA secrets", ...userPaths, ...policies.map((name) => `their own policy ${name}`)].join(", and ")}.`,
			` The tokens of their logins are rejected, and the leased secrets of their personal logins are revoked.${describeSelf(entity)}`,
			userPaths.length < entity.aliases.length &&
				" Their other logins still work, and create a new entity. To block those, disable the person instead.",
			SurvivingTokens(plan?.surviving_tokens),
		],
		action: "Delete",
		name: formatTypedName(entity),
		async run() {
			// A user without its entity could log in without the entity's MFA enforcements.
			for (const path of userPaths) await remove(path);
			await remove(ENTITY + entity.id);
			for (const name of policies) await remove(POLICY + name);
		},
	});
	if (!isDone) return;
	navigate(ENTITY);
	announce(`Deleted ${formatName(entity)}.`);
}
