// What was deleted below a folder: secrets whose latest version is deleted, and secrets removed with their history.

import { loadCapabilities, OWN_WARNINGS, read, remove, write } from "../../api.js";
import { Button, Field, Icon, Muted, Notice } from "../../components/basics.js";
import { createBatch, reportBatch } from "../../components/batch.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Page, Section, Time } from "../../components/page.js";
import { startScan } from "../../components/scan.js";
import { announce, reportErrors } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { mapConcurrently } from "../../concurrency.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link, reload } from "../../router.js";
import { Author } from "../people/caller.js";
import { confirmReturn, describeChange, formatLocalTime } from "./bulk.js";
import { describeFolderHeader, loadFolderCapabilities, SelectionBar } from "./folder.js";
import { describeState, loadPermissions, locate, undeleteVersion } from "./store.js";

const SEARCH_RESULTS_MAX = 1000; // the server's limit
const DEFAULT_AGE_MS = 3_600_000;

async function describeDeleted(folder, results, signal) {
	const secrets = results.map((row) => ({ ...locate(folder.mount, row.path), version: row.version }));
	const can = await loadCapabilities(secrets.flatMap(({ api }) => [api.metadata, api.undelete, api.delete]));
	async function describe(secret) {
		const metadata = can(secret.api.metadata, "read") && (await read(secret.api.metadata, {}, signal));
		const details = metadata?.versions?.[secret.version] ?? {};
		const canUndelete = can(secret.api.undelete, "update") && describeState(details) !== "destroyed";
		return { ...secret, details, canUndelete, canDelete: can(secret.api.delete, "update") };
	}
	return mapConcurrently(secrets, describe);
}

async function undeleteAll(folder, rows) {
	const batch = createBatch();
	const problem = await batch
		.run(rows, ({ api, version }) => write(api.undelete, { versions: [version] }))
		.catch((error) => error.message);
	reportBatch(folder, {
		text: `Undeleted ${pluralize(batch.done.size, "secret")}.`,
		problem,
		effect: "Undo deletes them again.",
		items: rows.every((row) => row.canDelete) ? [...batch.done.values()] : null,
		revert: ({ api, version }) => write(api.delete, { versions: [version] }),
	});
	reload();
}

// A table whose checked rows get one action.
function SelectableTable(folder, options, action) {
	const { rows, selection } = options;
	const rowByPath = new Map(rows.map((row) => [row.path, row]));
	return [
		Table({ ...options, key: (row) => row.path, nameOf: (row) => row.path.slice(folder.path.length) }),
		selection.size > 0 && SelectionBar(selection, (path) => rowByPath.get(path), [action]),
	];
}

function DeletedSecrets(folder, rows, selection) {
	const undelete = async (row) => undeleteVersion(row, await loadPermissions(row), row.version).then(reload);
	const Action = (row) =>
		describeState(row.details) === "destroyed"
			? Muted("Destroyed")
			: row.canUndelete &&
				Button(
					{
						kind: "quiet",
						icon: "undo",
						"aria-label": `Undelete ${row.name}`,
						onclick: reportErrors(() => undelete(row)),
					},
					"Undelete",
				);
	const columns = [
		{
			title: "Secret",
			cell: ({ path }) =>
				h("a", { class: "entry mono", href: link(path) }, Icon("key"), path.slice(folder.path.length)),
		},
		{ title: "Version", cell: (row) => row.version },
		{
			title: "Deleted",
			class: "kv-detail",
			cell: ({ details }) => details.deletion_time && Time(details.deletion_time),
		},
		{ title: "By", class: "kv-detail", cell: ({ details }) => Author(details.deleted_by) },
		{ title: "Actions", class: "end", cell: Action },
	];
	return SelectableTable(
		folder,
		{ label: "Deleted secrets", columns, rows, selection, isSelectable: (row) => row.canUndelete },
		{ text: "Undelete", icon: "undo", run: (items) => undeleteAll(folder, items) },
	);
}

async function confirmErasure(path) {
	const isErased = await confirmAction({
		title: `Erase ${path}?`,
		text: "Every secret that was deleted at this path is erased from the trash. Backups still contain it.",
		action: "Erase",
		name: path.split("/").at(-1),
		run: () => remove(`sys/trash/secrets/${path}`),
	});
	if (isErased) announce(`Erased ${path} permanently.`);
	return isErased;
}

function listRemovedColumns(folder, restore, erase) {
	const Action = (row, text, kind, run) =>
		Button({ kind, "aria-label": `${text} ${row.path}`, onclick: reportErrors(run) }, text);
	const Actions = (row) =>
		h(
			"div",
			{ class: "actions" },
			Action(row, "Restore", "quiet", () => restore([row])),
			row.canErase && Action(row, "Erase", "quiet danger", () => erase(row)),
		);
	return [
		{ title: "Secret", cell: (row) => h("code", null, row.path.slice(folder.path.length)) },
		{ title: "Restoring would", cell: describeChange },
		{ title: "Actions", class: "end", cell: Actions },
	];
}

// No path lists the removed secrets, but the plan of an undo names those that existed at its time.
function createRemovedSecrets(folder) {
	const state = { time: formatLocalTime(Date.now() - DEFAULT_AGE_MS), rows: null, notes: [] };
	const selection = new Set();
	async function find() {
		selection.clear();
		const { time } = state;
		const body = { path: folder.path, to: new Date(time).toISOString(), dry_run: true };
		const { data, warnings } = await write("sys/undo", body, null, OWN_WARNINGS).catch((error) => ({
			data: { changes: [] },
			warnings: [error.message],
		}));
		const rows = data.changes.filter((row) => row.restored_from === "trash");
		const secrets = rows.map((row) => ({ ...row, api: locate(folder.mount, row.path).api }));
		const can = await loadCapabilities(secrets.flatMap(({ api }) => [api.destroy, api.metadata]));
		for (const row of secrets) row.canErase = can(row.api.destroy, "update") && can(row.api.metadata, "delete");
		if (time === state.time) Object.assign(state, { rows: secrets, notes: warnings ?? [] });
	}
	const restore = (rows) => confirmReturn(rows, state.time);
	const erase = async ({ path }) => (await confirmErasure(path)) && find();
	const columns = listRemovedColumns(folder, restore, erase);
	const oninput = (event) => Object.assign(state, { time: event.target.value, rows: null, notes: [] });
	return () =>
		Section(
			{ title: "Deleted with their history" },
			h(
				"p",
				{ class: "muted" },
				"These secrets can be restored during the server's undo window. Enter a time at which they existed.",
			),
			h(
				"form",
				{ class: "inline", onsubmit: reportErrors(find) },
				Field({
					id: "trash-time",
					label: "Existed at",
					type: "datetime-local",
					step: 1,
					required: true,
					value: state.time,
					oninput,
				}),
				Button({ type: "submit" }, "Find"),
			),
			state.rows?.length > 0 &&
				SelectableTable(
					folder,
					{ label: "Removed secrets", columns, rows: state.rows, selection },
					{ text: "Restore", icon: "undo", run: restore },
				),
			state.rows?.length === 0 && h("p", null, "No secret of that time can be restored."),
			state.notes.map((note) => Notice("info", note)),
		);
}

export async function openTrash({ signal }, folder) {
	const scan = startScan({
		signal,
		async step(after) {
			const { data } = await write("sys/search", { path: folder.path, limit: SEARCH_RESULTS_MAX, after }, signal);
			const deleted = data.results.filter((row) => row.deleted && row.version);
			return { items: await describeDeleted(folder, deleted, signal), next: data.next };
		},
	});
	const [can] = await Promise.all([loadFolderCapabilities(folder), scan.started]);
	const removed = can("sys/undo", "update") ? createRemovedSecrets(folder) : null;
	const Nothing = () =>
		Empty({
			icon: "trash",
			title: "No deleted secrets",
			text: "A secret appears here when its latest version is deleted.",
		});
	const selection = new Set();
	const requests = () => [{ label: "Search", method: "POST", path: "sys/search", body: { path: folder.path } }];
	return () =>
		Page(
			{ ...describeFolderHeader(folder, can, "trash"), requests },
			scan.view((rows) => DeletedSecrets(folder, rows, selection), Nothing),
			removed?.(),
		);
}
