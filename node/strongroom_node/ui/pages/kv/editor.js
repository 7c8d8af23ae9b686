// Create or edit a secret, as rows or as JSON. A change is shown as a diff before it is saved.

import { Button, Field, focus, Notice } from "../../components/basics.js";
import { Page, splitCrumbs, WhyDenied } from "../../components/page.js";
import { mergeObjects } from "../../merge.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { takeDraft } from "../../session.js";
import { confirmWrite, describeConflicts, loadStored } from "./review.js";
import { createDataState, DataEditor, restoreRow, tryReadData } from "./rows.js";
import { buildWrite, CubbyholeWarning, isConflict, loadPermissions, locate, readSecret, saveSecret } from "./store.js";

async function createState(location, isFolder) {
	const base = isFolder ? { before: null, cas: 0 } : await loadStored(location, await loadPermissions(location));
	return { base, name: location.name, ...createDataState(base.before?.data ?? {}) };
}

export async function openEditor(page, location) {
	const isFolder = location.path.endsWith("/");
	const state = { ...(takeDraft() ?? (await createState(location, isFolder))), errors: {}, isBusy: false };
	const isNew = state.base.cas === 0;
	page.guard(() => state.isEdited);
	page.draft = state;
	const locateTarget = () =>
		isFolder ? locate(location.mount, location.mount.path + state.name.trim().replace(/^\//, "")) : location;
	function requests() {
		const data = Object.fromEntries(state.rows.filter(({ key }) => key).map(({ key }) => [key, ""]));
		return [buildWrite(locateTarget(), Object.keys(data).length ? data : { key: "" }, state.base.cas)];
	}
	const title = isNew ? "Create secret" : `Edit ${location.name.split("/").at(-1)}`;
	return () =>
		Page(
			{ title, crumbs: splitCrumbs(location.mount.path, location.path), requests },
			CubbyholeWarning(location.mount),
			state.base.before === undefined &&
				!isNew &&
				Notice("warning", "Your token may not read this secret. Saving replaces all of its keys."),
			h(
				"form",
				{
					class: "full",
					onsubmit: () => submit(state, locateTarget(), isNew),
					oninput: (event) => (state.isEdited ||= event.target.type !== "file"),
					onkeydown: (event) => restoreRow(state, event),
				},
				isFolder &&
					Field({
						id: "path",
						label: "Path",
						class: "mono",
						required: true,
						value: state.name,
						oncreate: focus,
						error: state.errors.path,
						help: `Below ${location.mount.path}. Slashes create folders.`,
						oninput: (event) => (state.name = event.target.value),
					}),
				DataEditor(state),
				state.errors.request && Notice("danger", state.errors.request.message, " ", WhyDenied(state.errors.request)),
				h(
					"div",
					{ class: "actions" },
					Button({ kind: "primary", type: "submit", busy: state.isBusy }, isNew ? "Create" : "Review changes"),
					Button({ href: link(location.path) }, "Cancel"),
				),
			),
		);
}

async function submit(state, secret, isNew) {
	const data = tryReadData(state);
	if (secret.path.endsWith("/")) state.errors.path = "The path must end with the name of the secret, not with a slash.";
	if (isNew && data && !Object.keys(data).length) state.errors.data = "Add at least one key.";
	if (state.errors.data || state.errors.path || state.isBusy) return;
	state.isBusy = true;
	try {
		const may = await loadPermissions(secret);
		if (isNew) await saveSecret(secret, may, null, data, 0);
		else if (!(await review(state.base, secret, may, data))) return;
		state.isEdited = false;
		navigate(secret.path);
	} catch (error) {
		if (isNew && isConflict(error))
			state.errors[document.getElementById("path") ? "path" : "data"] = await describeTakenPath(secret);
		else state.errors.request = error;
	} finally {
		state.isBusy = false;
	}
}

async function describeTakenPath(secret) {
	const { read: canRead } = await loadPermissions(secret).catch(() => ({ read: false }));
	const current = canRead && (await readSecret(secret, undefined, { isPreview: true }).catch(() => null));
	if (current?.data !== null) return "A secret already exists at this path.";
	const target = h("a", { href: link(secret.path), target: "_blank" }, "Open it in a new tab");
	return [
		"A deleted secret still has this path, with its history. ",
		target,
		" to undelete it or to write a new version.",
	];
}

const GONE =
	"Someone moved this secret in the meantime, or deleted it with all versions. " +
	"If it was moved, saving creates a second secret, and the moved one does not get your change.";

// `base` stays what the editor loaded, so that a conflict is shown again in every review.
function review(base, secret, may, edited) {
	const declinedKeys = new Set();
	const isGone = ({ before }) => secret.isVersioned && before === null;
	const merge = ({ before }) => mergeObjects(base.before?.data ?? {}, edited, before?.data ?? {});
	function plan(stored) {
		const { before, cas } = stored;
		if (before === undefined) {
			const warning = cas !== base.cas && "Someone else changed the secret in the meantime. Saving replaces that.";
			return { data: edited, warning };
		}
		if (isGone(stored)) return { data: edited, warning: GONE };
		if (base.before?.data && !before?.data)
			return { data: edited, warning: "Someone deleted the secret in the meantime. Saving creates it again." };
		const { merged, conflicts } = merge(stored);
		const data = new Map(Object.entries(merged));
		for (const key of conflicts.filter((each) => declinedKeys.has(each))) {
			if (Object.hasOwn(before.data, key)) data.set(key, before.data[key]);
			else data.delete(key);
		}
		const warning = describeConflicts(conflicts.filter((key) => !declinedKeys.has(key)));
		return { data: Object.fromEntries(data), warning };
	}
	const KeepTheirs = (key, index) =>
		Field({
			id: `keep-theirs-${index}`,
			type: "checkbox",
			label: ["Keep their change of ", h("code", null, key)],
			checked: declinedKeys.has(key),
			onchange: () => declinedKeys.delete(key) || declinedKeys.add(key),
		});
	function Input(stored) {
		if (isGone(stored))
			return Field({ id: "create-again", type: "checkbox", required: true, label: "Create a new secret at this path" });
		return stored.before?.data && merge(stored).conflicts.map(KeepTheirs);
	}
	return confirmWrite(secret, may, { title: "Review changes", action: "Save", known: base, plan, Input });
}
