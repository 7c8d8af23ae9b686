// What was deleted below a folder: secrets whose latest version is deleted, and secrets removed with their history.

import { loadCapabilities, read, write } from "../../api.js";
import { Button, Icon, Muted } from "../../components/basics.js";
import { createBatch, reportBatch } from "../../components/batch.js";
import { Page, Section, Time } from "../../components/page.js";
import { startScan } from "../../components/scan.js";
import { reportErrors } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { mapConcurrently } from "../../concurrency.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link, reload } from "../../router.js";
import { Author } from "../people/caller.js";
import { ENTRIES_PATH, loadEntries } from "../trash/entries.js";
import { describeFolderHeader, loadFolderCapabilities, SelectionBar } from "./folder.js";
import { describeState, loadPermissions, locate, undeleteVersion } from "./store.js";

const SEARCH_RESULTS_MAX = 1000; // the server's limit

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

export async function openTrash({ signal }, folder) {
	const scan = startScan({
		signal,
		async step(after) {
			const { data } = await write("sys/search", { path: folder.path, limit: SEARCH_RESULTS_MAX, after }, signal);
			const deleted = data.results.filter((row) => row.deleted && row.version);
			return { items: await describeDeleted(folder, deleted, signal), next: data.next };
		},
	});
	const query = { kind: "secret", prefix: folder.path };
	const removed = loadEntries({ signal, query, label: "Removed secrets", base: folder.path });
	const [can] = await Promise.all([loadFolderCapabilities(folder), scan.started, removed.started]);
	const selection = new Set();
	const requests = () => [
		{ label: "Search", method: "POST", path: "sys/search", body: { path: folder.path } },
		{ label: "List the trash", method: "GET", path: ENTRIES_PATH, query },
	];
	return () =>
		Page(
			{ ...describeFolderHeader(folder, can, "trash"), requests },
			Section(
				{ title: "Deleted with all versions" },
				removed.view(() => h("p", { class: "muted" }, "No such secret is in the trash.")),
			),
			Section(
				{ title: "Latest version deleted" },
				scan.view(
					(rows) => DeletedSecrets(folder, rows, selection),
					() => h("p", { class: "muted" }, "No secret's latest version is deleted."),
				),
			),
		);
}
