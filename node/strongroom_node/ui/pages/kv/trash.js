// What was deleted below a folder: secrets whose latest version is deleted, and secrets removed with their history.

import { loadCapabilities, OWN_WARNINGS, read, write } from "../../api.js";
import { Button, Field, Icon, Muted, Notice } from "../../components/basics.js";
import { Empty, Page, Section, Time } from "../../components/page.js";
import { startScan } from "../../components/scan.js";
import { reportErrors } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { h } from "../../render.js";
import { link, reload } from "../../router.js";
import { Author } from "../people/caller.js";
import { confirmReturn, describeChange, formatLocalTime } from "./bulk.js";
import { describeFolderHeader, loadFolderCapabilities } from "./folder.js";
import { describeState, loadPermissions, locate, undeleteVersion } from "./store.js";

const SEARCH_RESULTS_MAX = 1000; // the server's limit
const DEFAULT_AGE_MS = 3_600_000;

async function describeDeleted(folder, results, signal) {
	const secrets = results.map((row) => ({ ...locate(folder.mount, row.path), version: row.version }));
	const can = await loadCapabilities(secrets.flatMap(({ api }) => [api.metadata, api.undelete]));
	return Promise.all(
		secrets.map(async (secret) => {
			const metadata = can(secret.api.metadata, "read") && (await read(secret.api.metadata, {}, signal));
			const details = metadata?.versions?.[secret.version] ?? {};
			return { ...secret, details, canUndelete: can(secret.api.undelete, "update") };
		}),
	);
}

function DeletedSecrets(folder, rows) {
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
	return Table({ label: "Deleted secrets", columns, rows, key: (row) => row.path });
}

// No path lists the removed secrets, but the plan of an undo names those that existed at its time.
function createRemovedSecrets(folder) {
	const state = { time: formatLocalTime(Date.now() - DEFAULT_AGE_MS), rows: null, notes: [] };
	async function find() {
		const { time } = state;
		const body = { path: folder.path, to: new Date(time).toISOString(), dry_run: true };
		const { data, warnings } = await write("sys/undo", body, null, OWN_WARNINGS).catch((error) => ({
			data: { changes: [] },
			warnings: [error.message],
		}));
		if (time === state.time)
			Object.assign(state, {
				rows: data.changes.filter((row) => row.restored_from === "trash"),
				notes: warnings ?? [],
			});
	}
	const Restore = (row) =>
		Button(
			{
				kind: "quiet",
				icon: "undo",
				"aria-label": `Restore ${row.path}`,
				onclick: () => confirmReturn([row], state.time),
			},
			"Restore",
		);
	const columns = [
		{ title: "Secret", cell: (row) => h("code", null, row.path.slice(folder.path.length)) },
		{ title: "Restoring would", cell: describeChange },
		{ title: "Actions", class: "end", cell: Restore },
	];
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
				{ class: "inline", onsubmit: find },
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
			state.rows?.length > 0 && Table({ label: "Removed secrets", columns, rows: state.rows }),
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
	const requests = () => [{ label: "Search", method: "POST", path: "sys/search", body: { path: folder.path } }];
	return () =>
		Page(
			{ ...describeFolderHeader(folder, can, "trash"), requests },
			scan.view((rows) => DeletedSecrets(folder, rows), Nothing),
			removed?.(),
		);
}
