// Create or edit a secret, as rows or as JSON. A change is shown as a diff before it is saved.

import { read } from "../../api.js";
import { Button, Field, focus, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { SecretDiff } from "../../components/diff.js";
import { Page, splitCrumbs, WhyDenied } from "../../components/page.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { createDataState, DataEditor, restoreRow, tryReadData } from "./rows.js";
import { buildWrite, isConflict, loadPermissions, locate, readSecret, saveSecret } from "./store.js";

// Return the secret that a write would replace (undefined if the token may not read it), and its version.
async function loadBase(secret, may) {
	const before = may.read ? await readSecret(secret) : undefined;
	if (may.read) return { before, cas: before ? before.metadata?.version : 0 };
	return {
		before,
		cas: may.readMetadata ? ((await read(secret.api.metadata))?.current_version ?? 0) : may.update ? undefined : 0,
	};
}

export async function openEditor(page, location) {
	const isFolder = location.path.endsWith("/");
	const base = isFolder ? { before: null, cas: 0 } : await loadBase(location, await loadPermissions(location));
	const isNew = base.cas === 0;
	const state = { ...base, name: location.name, ...createDataState(base.before?.data ?? {}), isBusy: false };
	page.guard(() => state.isEdited);
	const locateTarget = () =>
		isFolder ? locate(location.mount, location.mount.path + state.name.trim().replace(/^\//, "")) : location;
	function requests() {
		const data = Object.fromEntries(state.rows.filter(({ key }) => key).map(({ key }) => [key, ""]));
		return [buildWrite(locateTarget(), Object.keys(data).length ? data : { key: "" }, state.cas)];
	}
	const title = isNew ? "Create secret" : `Edit ${location.name.split("/").at(-1)}`;
	return () =>
		Page(
			{ title, crumbs: splitCrumbs(location.mount.path, location.path), requests },
			state.before === undefined &&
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
	if (!data || state.errors.path || state.isBusy) return;
	state.isBusy = true;
	try {
		const may = await loadPermissions(secret);
		if (isNew) await saveSecret(secret, may, null, data, 0);
		else if (!(await review(state, secret, may, data))) return;
		state.isEdited = false;
		navigate(secret.path);
	} catch (error) {
		if (isNew && isConflict(error))
			state.errors[document.getElementById("path") ? "path" : "data"] = "A secret already exists at this path.";
		else state.errors.request = error;
	} finally {
		state.isBusy = false;
	}
}

// After a conflict, the diff is against the newer data, so that saving again overwrites nothing unseen.
function review(state, secret, may, data) {
	async function run() {
		try {
			await saveSecret(secret, may, state.before, data, state.cas);
		} catch (error) {
			if (!isConflict(error)) throw error;
			Object.assign(state, await loadBase(secret, may));
			throw new Error(
				"Not saved: the secret was changed while you edited it. The diff now shows what saving would do to the new data.",
			);
		}
	}
	return confirmAction({
		title: "Review changes",
		text: () => SecretDiff(state.before?.data ?? {}, data),
		action: "Save",
		kind: "primary",
		run,
	});
}
