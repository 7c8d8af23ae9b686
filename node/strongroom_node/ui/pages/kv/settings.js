// The metadata of a secret, and the version settings of a mount.

import { loadCapabilities, read, write } from "../../api.js";
import { loadDocument } from "../../catalog.js";
import { Button } from "../../components/basics.js";
import { confirmDeletion } from "../../components/deletion.js";
import { createForm } from "../../components/form.js";
import { Empty, Page, Section } from "../../components/page.js";
import { Record } from "../../components/record.js";
import { announce } from "../../components/status.js";
import { createRebase } from "../../merge.js";
import { describeMount } from "../../openapi.js";
import { h } from "../../render.js";
import { navigate, reload } from "../../router.js";
import { offerRevert } from "../../undo.js";
import { describeHeader } from "./secret.js";
import { loadPermissions } from "./store.js";
import { describeSyncedDeletion, listSyncedPaths } from "./synced.js";

// Return `{view, requests}` for the settings at `path`, or null if there are none.
async function openSettings(page, { template, path, name, canUpdate }) {
	const { mount } = page;
	const { fields } = describeMount(await loadDocument(mount.path), mount.path).find(
		(each) => each.template === mount.path + template,
	);
	async function readValues() {
		const data = await read(path);
		return data && Object.fromEntries(fields.map((field) => [field.name, data[field.name] ?? {}]));
	}
	const values = await readValues();
	const rebase = createRebase({ name, base: values, read: readValues, fields });
	async function submit(edited) {
		const { changes, current } = await rebase(edited);
		await write(path, changes);
		await offerRevert({
			name,
			path: page.path,
			view: page.query.view,
			text: `Saved ${name}.`,
			effect: "Undo restores the previous settings.",
			read: readValues,
			revert: () => write(path, Object.fromEntries(Object.keys(changes).map((key) => [key, current[key]]))),
		});
		reload();
	}
	const form = values && canUpdate && createForm({ fields, values, submit });
	if (form) page.guard(form.isDirty);
	return (
		values && {
			view: () => (form ? form.view({ text: "Save" }) : Record(values, fields)),
			requests: () => [
				{ label: "Read", method: "GET", path },
				form && { label: "Save", method: "POST", path, body: form.readChanges() },
			],
		}
	);
}

export async function openConfig(page, { mount }) {
	const path = `${mount.path}config`;
	const canUpdate = (await loadCapabilities([path]))(path, "update");
	const { view, requests } = await openSettings(page, {
		template: "config",
		path,
		name: "the version settings",
		canUpdate,
	});
	const summary = "The defaults for all secrets of this mount.";
	return () => Page({ title: "Version settings", summary, crumbs: [[mount.path, mount.path]], requests }, view());
}

export async function openMetadata(page, secret) {
	const may = await loadPermissions(secret);
	const settings = await openSettings(page, {
		template: "metadata/{path}",
		path: secret.api.metadata,
		name: `the metadata of ${secret.name}`,
		canUpdate: may.updateMetadata,
	});
	const text = "The secret is deleted with all versions and its metadata.";
	async function onclick() {
		const outcome = await confirmDeletion({
			title: `Delete ${secret.name} with all versions?`,
			text: `${text} ${describeSyncedDeletion(await listSyncedPaths(secret.path))}`.trim(),
			action: "Delete",
			name: secret.name.split("/").at(-1),
			path: secret.api.metadata,
			entry: { kind: "secret", path: secret.path },
			erase: { path: `sys/trash/secrets/${secret.path}` },
		});
		if (!outcome) return;
		announce(`Deleted ${secret.name}. ${outcome}`);
		navigate(secret.folder);
	}
	return () =>
		Page(
			{ ...describeHeader(secret, may, "metadata"), requests: settings?.requests },
			settings ? settings.view() : Empty({ icon: "search", title: "No secret at this path" }),
			settings &&
				may.deleteMetadata &&
				Section(
					{ title: "Delete this secret" },
					h("p", { class: "muted" }, text),
					h("div", null, Button({ kind: "danger", icon: "trash", onclick }, "Delete all versions")),
				),
		);
}
