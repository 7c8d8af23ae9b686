// The entries of the trash, with Restore and Erase. The Trash page shows all of them, and a folder its own secrets.

import { loadCapabilities, read, send, write } from "../../api.js";
import { refreshMounts, refreshNamespaces } from "../../catalog.js";
import { Badge, Button, Field, Icon, Muted, Notice } from "../../components/basics.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { Time } from "../../components/page.js";
import { startScan } from "../../components/scan.js";
import { announce, reportErrors } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";
import { SelectionBar } from "../kv/folder.js";

export const ENTRIES_PATH = "sys/trash/entries";

const REMOUNT = ["sys/remount", "update", "sudo"];

/** `move` is the permission for a restore at another path, and `idField` selects one of a path's entries. */
export const KINDS = {
	secret: {
		title: "Secret",
		icon: "key",
		idField: "id",
		move: ["sys/move", "update"],
		restored: "It returns with all its versions and its metadata.",
		erased: "All its versions are erased, and its share links are withdrawn.",
	},
	key: {
		title: "Transit key",
		icon: "lock",
		idField: "id",
		restored: "It returns with all its versions, and decrypts its ciphertexts again.",
		erased: "Nothing that it encrypted can be decrypted again.",
	},
	mount: {
		title: "Secrets engine",
		icon: "box",
		idField: "accessor",
		move: REMOUNT,
		refresh: refreshMounts,
		restored: "It returns with its data and settings. Its leases stay revoked.",
		erased: "All its data is erased.",
	},
	auth: {
		title: "Auth method",
		icon: "user",
		idField: "accessor",
		move: REMOUNT,
		refresh: refreshMounts,
		restored: "Its passwords and secret IDs work again. Its tokens stay revoked.",
		erased: "All its users and roles are erased.",
	},
	namespace: {
		title: "Namespace",
		icon: "folder",
		idField: "id",
		move: REMOUNT,
		refresh: refreshNamespaces,
		restored: "It returns with its mounts, policies and identities. Its tokens and leases stay revoked.",
		erased: "All its data is erased, with its deleted children.",
	},
};

const identify = (entry) => ({ [KINDS[entry.kind].idField]: entry.id });
const trimSlash = (path) => path.replace(/\/$/, "");

async function restore(entry, target = "") {
	const to = entry.kind === "auth" ? target.replace(/^auth\//, "") : target;
	await write(entry.api_path, { ...identify(entry), ...(to && { to }) });
}

/** Return why the user cannot restore an entry whose path is taken, or null if another path would work. */
async function findObstacle({ kind }) {
	const { move } = KINDS[kind];
	if (!move) return "A key keeps its name. Decrypt what the other key has encrypted, then delete that key.";
	const can = await loadCapabilities([move[0]]);
	return can(...move)
		? null
		: `Another path needs ${move.slice(1).join(" and ")} on ${move[0]}, which your token lacks.`;
}

async function confirmRestore(entry) {
	const title = `Restore ${entry.path}?`;
	const { restored, refresh } = KINDS[entry.kind];
	const obstacle = entry.is_path_taken && (await findObstacle(entry));
	if (obstacle) return openDialog(`${entry.path} is in use`, () => Notice("warning", obstacle));
	const state = { target: entry.is_path_taken ? `${trimSlash(entry.path)}-restored` : "" };
	const fields = () =>
		entry.is_path_taken &&
		Field({
			id: "trash-target",
			label: "Restore to",
			help: "Its own path is in use. The new path decides which policies apply to it.",
			required: true,
			value: state.target,
			oninput: (event) => (state.target = event.target.value),
		});
	const run = () => restore(entry, state.target);
	if (!(await confirmAction({ title, text: restored, action: "Restore", kind: "primary", fields, run }))) return;
	await refresh?.();
	announce(state.target ? `Restored ${entry.path} to ${state.target}.` : `Restored ${entry.path}.`);
	reload();
}

async function confirmRestoreAll(entries) {
	if (new Set(entries.map(({ path }) => path)).size < entries.length)
		throw new Error("Select only one entry of each path.");
	const remaining = [...entries];
	async function run() {
		for (; remaining.length; remaining.shift())
			await restore(remaining[0]).catch((error) => {
				throw new Error(`Stopped at ${remaining[0].path}: ${error.message}`, { cause: error });
			});
	}
	const text = "Each returns to its own path, as it was at its deletion. Tokens and leases stay revoked.";
	const title = `Restore ${pluralize(entries.length, "entry", "entries")}?`;
	await confirmAction({ title, text, action: "Restore", kind: "primary", run });
	if (remaining.length === entries.length) return;
	for (const refresh of new Set(entries.map(({ kind }) => KINDS[kind].refresh))) await refresh?.();
	announce(`Restored ${pluralize(entries.length - remaining.length, "entry", "entries")}.`);
	reload();
}

async function confirmErasure(entry) {
	const keys = entry.erases_keys && entry.kind !== "key" ? " Its keys can never decrypt or sign again." : "";
	const isErased = await confirmAction({
		title: `Erase ${entry.path}?`,
		text: `${KINDS[entry.kind].erased}${keys} Backups still contain it.`,
		action: "Erase",
		name: trimSlash(entry.path).split("/").at(-1),
		run: () => send({ method: "DELETE", path: entry.api_path, query: identify(entry) }),
	});
	if (!isErased) return;
	announce(`Erased ${entry.path} permanently.`);
	reload();
}

function Actions(entry) {
	const Action = (text, kind, run) =>
		Button({ kind, "aria-label": `${text} ${entry.path}`, onclick: reportErrors(() => run(entry)) }, text);
	return h(
		"div",
		{ class: "actions" },
		entry.can_restore ? Action("Restore", "quiet", confirmRestore) : Muted("Your token may not restore it"),
		entry.can_erase && Action("Erase", "quiet danger", confirmErasure),
	);
}

/**
 * Start loading the entries that match `query`. `base` is the start of their paths that the page already shows.
 * Returns `{started, view(Nothing)}`; `Nothing` gets the server's undo window in seconds.
 * @param {{signal: AbortSignal, query: {kind?: string, prefix?: string}, label: string, base?: string}} options
 */
export function loadEntries({ signal, query, label, base = "" }) {
	const selection = new Set();
	let windowSeconds = null;
	const scan = startScan({
		signal,
		async step(after) {
			const data = await read(ENTRIES_PATH, { ...query, after }, signal);
			windowSeconds = data.undo_window;
			return { items: data.entries, next: data.next };
		},
	});
	const Path = ({ kind, path, is_path_taken: isTaken }) =>
		h(
			"div",
			{ class: "entry" },
			Icon(KINDS[kind].icon),
			h("code", null, path.slice(base.length)),
			isTaken && Badge("", "Path in use"),
		);
	const columns = [
		{ title: "Path", cell: Path },
		!base && { title: "Kind", cell: ({ kind, type }) => [KINDS[kind].title, type && Muted(` (${type})`)] },
		{ title: "Deleted", cell: (entry) => Time(entry.deleted_time) },
		{ title: "By", cell: (entry) => entry.deleted_by || Muted("Unknown") },
		{ title: "Expires", cell: (entry) => Time(entry.expire_time) },
		{ title: "Actions", class: "end", cell: Actions },
	];
	const isSelectable = (entry) => entry.can_restore && !entry.is_path_taken;
	const Results = (rows) => [
		h(
			"div",
			{ class: "trash" },
			Table({ label, columns, rows, selection, isSelectable, key: ({ id }) => id, nameOf: ({ path }) => path }),
		),
		selection.size > 0 &&
			SelectionBar(selection, (id) => rows.find((row) => row.id === id), [
				{ text: "Restore", icon: "undo", run: confirmRestoreAll },
			]),
	];
	return { started: scan.started, view: (Nothing) => scan.view(Results, () => Nothing(windowSeconds)) };
}
