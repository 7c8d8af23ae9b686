// Create a group, or change its name, policies and subgroups.

import { loadCapabilities, read, remove, write, writeOnto } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Button } from "../../components/basics.js";
import { JobForm, runWithRollback, SelectField, TextField } from "../../components/job_form.js";
import { Page } from "../../components/page.js";
import { createPicker } from "../../components/picker.js";
import { announce } from "../../components/status.js";
import { pluralize } from "../../format.js";
import { createRebase, retryIfChanged, selectChanges } from "../../merge.js";
import { GROUPS, POLICIES } from "../../references.js";
import { link, navigate } from "../../router.js";
import { requireUnchanged } from "../../undo.js";
import { PolicyEffect } from "./common.js";
import { GROUP, PEOPLE, subtract } from "./directory.js";
import { GroupWarning } from "./team_names.js";

const ALIAS = "identity/group-alias";
const LOOKUP = "identity/lookup/group";
const TYPES_WITH_GROUPS = ["github", "jwt", "ldap", "oidc", "okta"];

export async function openGroupEditor(page) {
	const { path } = page;
	const isNew = !path.startsWith(GROUP);
	const [group, can] = await Promise.all([
		isNew ? /** @type {any} */ ({}) : read(path),
		loadCapabilities([ALIAS, LOOKUP]),
	]);
	if (!group) throw new Error("This group does not exist.");
	const canLink = isNew && can(ALIAS, "update") && can(LOOKUP, "update");
	const mounts = catalog.mounts.filter((mount) => canLink && mount.isAuth && TYPES_WITH_GROUPS.includes(mount.type));
	const state = { name: group.name ?? "", accessor: "", externalName: "", isSaved: false };
	const pick = (id, label, source, values, more) => createPicker({ id, label, source, values: values ?? [], ...more });
	const policies = pick("group-policies", "Policies", POLICIES, group.policies);
	const members = pick("group-members", "Members", PEOPLE);
	const subgroups = pick("group-subgroups", "Subgroups", GROUPS, group.member_group_ids, {
		help: "Their members get this group's policies too.",
		exclude: (id) => id === group.id,
	});
	const isExternal = () => Boolean(state.accessor) || group.type === "external";
	const rebase = createRebase({ name: group.name, base: group, read: () => read(path) });
	const buildBody = () => ({
		name: state.name.trim(),
		policies: policies.values,
		...(isExternal() ? { type: "external" } : { member_group_ids: subgroups.values }),
		...(isNew && !isExternal() && { member_entity_ids: members.values }),
	});
	async function update() {
		const { changes, current } = await rebase(selectChanges(group, buildBody()));
		await writeOnto(current, path, changes);
	}
	async function submit() {
		const id = isNew ? await createGroup(buildBody(), state) : group.id;
		if (!isNew) await retryIfChanged(update);
		state.isSaved = true;
		navigate(GROUP + id);
		announce(`${isNew ? "Created" : "Saved"} ${state.name.trim()}.`);
	}
	page.guard(() => !state.isSaved && page.hasInput);
	const affected = `Its ${pluralize(group.member_entity_ids?.length ?? 0, "member")}, and those of its subgroups,`;
	return () =>
		Page(
			{
				title: isNew ? "Create a group" : `Edit ${group.name}`,
				crumbs: isNew
					? [[path, GROUP]]
					: [
							["identity/group/", GROUP],
							[`name/${group.name}`, path],
						],
				requests: () => [{ method: "POST", path, body: selectChanges(group, buildBody()) }],
			},
			GroupWarning(group),
			JobForm(
				{
					state,
					action: isNew ? "Create group" : "Save",
					submit,
					others: Button({ href: link(isNew ? GROUP : path) }, "Cancel"),
				},
				TextField(state, "name", "Name", { required: true }),
				policies.view(),
				mounts.length > 0 && SourceFields(state, mounts),
				!isExternal() && [isNew && members.view(), subgroups.view()],
				!isNew && PolicyEffect(`${affected} gain:`, subtract(policies.values, group.policies)),
				!isNew && PolicyEffect(`${affected} lose:`, subtract(group.policies, policies.values)),
			),
		);
}

const SourceFields = (state, mounts) => [
	SelectField(state, "accessor", "Members set by", [
		["", "Operators"],
		...mounts.map(({ accessor, path }) => [accessor, path]),
	]),
	state.accessor &&
		TextField(state, "externalName", "Group name in the auth method", {
			required: true,
			help: "People join and leave the group when they log in.",
		}),
];

async function createGroup(body, { accessor, externalName }) {
	if (!body.name) throw new Error("The name cannot be blank.");
	// A write would change the group that has this name.
	await requireUnchanged(() => read(`identity/group/name/${body.name}`), null, body.name);
	const name = externalName.trim();
	const owner = accessor && (await write(LOOKUP, { alias_name: name, alias_mount_accessor: accessor })).data;
	if (owner) throw new Error(`${name} already sets the members of ${owner.name}.`);
	return runWithRollback(async (onFailure) => {
		const { id } = (await writeOnto(null, "identity/group", body)).data;
		onFailure("group", () => remove(GROUP + id));
		if (accessor) await write(ALIAS, { name, mount_accessor: accessor, canonical_id: id });
		return id;
	});
}
