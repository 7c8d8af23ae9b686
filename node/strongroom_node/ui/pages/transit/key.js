// The page of a key: the operations that its type supports and the token may use, its versions and its settings.

import { loadCapabilities, read } from "../../api.js";
import { Badge, Button, Notice } from "../../components/basics.js";
import { confirmDeletion } from "../../components/deletion.js";
import { Page, Section } from "../../components/page.js";
import { announce, reportErrors } from "../../components/status.js";
import { Properties } from "../../components/table.js";
import { formatSpan } from "../../format.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { openGenerated } from "../engine_header.js";
import { OPERATIONS } from "./operations.js";
import { confirmRotation, Versions } from "./versions.js";
import { createWorkbench } from "./workbench.js";

async function deleteKey({ mount, path }, name) {
	const outcome = await confirmDeletion({
		title: `Delete ${name}?`,
		text: `Without ${name}, nothing that it encrypted can be decrypted, and its signatures and HMACs cannot be verified here.`,
		action: "Delete",
		name,
		path,
		entry: { kind: "key", path },
		erase: { path: `sys/trash/keys/${path}` },
	});
	if (!outcome) return;
	announce(`Deleted ${name}. ${outcome}`);
	navigate(mount.path);
}

const Settings = (key) =>
	Properties([
		["Rotation", key.auto_rotate_period ? `Every ${formatSpan(key.auto_rotate_period)}` : "Manual"],
		key.derived && ["Derivation", key.convergent_encryption ? "By context, convergent" : "By context"],
		key.imported_key && ["Origin", "Imported"],
		["Export", key.exportable ? (key.allow_plaintext_backup ? "Allowed, with backups" : "Allowed") : "Not allowed"],
		["Deletion", key.deletion_allowed ? "Allowed" : "Not allowed"],
	]);

export async function openKey(page, name) {
	const { mount, path, signal } = page;
	const formatPath = (operation) => `${mount.path}${operation.path}/${name}`;
	const [rotatePath, configPath] = [`${path}/rotate`, `${path}/config`];
	const can = await loadCapabilities([path, rotatePath, configPath, ...OPERATIONS.map(formatPath)]);
	const state = { key: can(path, "read") ? await read(path, null, signal) : null, showsAll: false };
	if (!state.key || state.key.soft_deleted) return openGenerated(page);
	const { key } = state;
	const operations = OPERATIONS.filter(
		(operation) => (!operation.needs || key[operation.needs]) && can(formatPath(operation), "update"),
	);
	const workbench = operations.length ? createWorkbench({ operations, getKey: () => state.key, formatPath }) : null;
	const canRotate = can(rotatePath, "update") && (!key.imported_key || key.imported_key_allow_rotation);
	// The page is not opened again, so that a ciphertext stays in the workbench for rewrapping.
	const rotate = reportErrors(async () => {
		if (await confirmRotation(rotatePath, state.key)) state.key = (await read(path, null, signal)) ?? state.key;
	});
	const header = {
		title: name,
		badge: Badge("", key.type),
		crumbs: [[mount.path, mount.path], [`keys/${name}`]],
		requests: () => [
			{ label: "Read the key", method: "GET", path },
			workbench?.buildRequest(),
			canRotate && { label: "Rotate", method: "POST", path: rotatePath },
		],
		actions: [
			Button({ href: link(path, { view: "all" }) }, "All operations"),
			key.deletion_allowed &&
				can(path, "delete") &&
				Button({ kind: "danger", icon: "trash", onclick: () => deleteKey(page, name) }, "Delete"),
		],
	};
	const edit = can(configPath, "update") && Button({ icon: "edit", href: link(path, { view: "edit" }) }, "Edit");
	return () =>
		Page(
			header,
			h(
				"div",
				{ class: "transit-key" },
				workbench ? workbench.view() : Notice("info", "Your token may not use this key."),
				h(
					"div",
					{ class: "stack" },
					Section(
						{ title: "Versions", actions: canRotate && Button({ icon: "swap", onclick: rotate }, "Rotate") },
						Versions(state.key, state),
					),
					Section({ title: "Settings", actions: edit }, Settings(state.key)),
				),
			),
		);
}
