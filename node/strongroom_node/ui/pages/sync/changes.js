// The changes to a destination: adding, retrying and removing its secrets, and deleting it.

import { OWN_WARNINGS, send, write } from "../../api.js";
import { catalog, findMount } from "../../catalog.js";
import { Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { SelectField, TextField } from "../../components/job_form.js";
import { announce } from "../../components/status.js";
import { mapConcurrently } from "../../concurrency.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { navigate } from "../../router.js";
import { DESTINATIONS, getState } from "./stores.js";

/** @typedef {{name: string, path: string, secrets: any[], signal: AbortSignal, refresh: () => Promise<unknown>}} Target */

const change = (target, action, { mount, secret_name: name }, options) =>
	write(`${target.path}/associations/${action}`, { mount, secret_name: name }, null, options);

/** @param {Target} target */
export function addSecret(target) {
	const form = { secret: "" };
	const example = `${catalog.mounts.find((mount) => mount.type === "kv")?.path ?? "secret/"}team/db`;
	const text = () => [
		TextField(form, "secret", "Path of the secret", { class: "mono", required: true, placeholder: example }),
		h(
			"p",
			null,
			"Its values are written there now and after every change. Everyone with access to that store can read them.",
		),
	];
	async function run() {
		const path = form.secret.trim();
		const mount = findMount(path)?.path;
		if (!mount) throw new Error(`No mount contains this path. It starts with the mount, as in ${example}.`);
		await change(target, "set", { mount, secret_name: path.slice(mount.length) });
		await target.refresh();
	}
	return confirmAction({ title: `Sync a secret to ${target.name}`, text, action: "Sync", kind: "primary", run });
}

/** @type {(target: Target, secrets: any[]) => Promise<void>} */
export async function retrySecrets(target, secrets) {
	try {
		// Each secret's row shows its error. As a warning, each error would redraw all rows.
		await mapConcurrently(secrets, (secret) => target.signal.aborted || change(target, "set", secret, OWN_WARNINGS));
	} finally {
		await target.refresh();
	}
	const paths = new Set(secrets.map((secret) => secret.path));
	const failed = target.secrets.filter((secret) => paths.has(secret.path) && getState(secret) === "Failed").length;
	if (failed) announce(`${pluralize(failed, "secret")} failed again.`, "warning");
	else announce(`Retried ${pluralize(secrets.length, "secret")}.`);
}

/** @type {(target: Target, secret: any) => Promise<boolean>} */
export const stopSyncing = (target, secret) =>
	confirmAction({
		title: `Stop syncing ${secret.path}?`,
		text: `Its copy in ${target.name} is deleted.`,
		action: "Stop syncing",
		run: () => change(target, "remove", secret).then(() => target.refresh()),
	});

/** @param {Target} target */
export async function deleteDestination({ name, path, secrets }) {
	const form = { mode: "force_delete" };
	const choices = [
		["force_delete", "Leave them in the store"],
		["purge", "Delete them from the store"],
	];
	const text = () => [
		h("p", null, "Its settings and credentials are deleted, and no more changes are sent."),
		secrets?.length !== 0 && SelectField(form, "mode", "Copies of the secrets", choices),
		form.mode === "purge" && Notice("warning", "Applications that read these copies will fail."),
	];
	// Without a choice, the server rejects the request if a secret was added meanwhile.
	const run = () => send({ method: "DELETE", path, query: secrets?.length === 0 ? {} : { [form.mode]: true } });
	if (!(await confirmAction({ title: `Delete ${name}?`, text, action: "Delete", run }))) return;
	announce(form.mode === "purge" ? `${name} is deleted once its copies are.` : `Deleted ${name}.`);
	navigate(DESTINATIONS);
}
