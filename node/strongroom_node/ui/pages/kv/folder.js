// A folder: its secrets with their latest change, and actions for a selection.

import { loadCapabilities, PREVIEW, read } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { Badge, Button, Notice } from "../../components/basics.js";
import { GrantedPaths, loadGrantedPaths, openNameList } from "../../components/name_list.js";
import { Empty, Failure, Page, Placeholder, splitCrumbs, Time } from "../../components/page.js";
import { reportErrors } from "../../components/status.js";
import { formatCLI } from "../../copy_as.js";
import { h, redraw } from "../../render.js";
import { link } from "../../router.js";
import { describeMountHeader, listMountPaths } from "../mount_header.js";
import { Author } from "../people/caller.js";
import { isAvailable, REVIEW_PATH } from "../registry.js";
import { SecretResults, scanSecrets } from "../search.js";
import { WRAP_PATH } from "../share/create.js";
import { confirmDeletion, confirmReturn, confirmTransfer } from "./bulk.js";
import { buildList, CubbyholeWarning, describeState, locate, readSecret } from "./store.js";

const OWN_PATHS = "Your token may not list all of this folder, but it can use these paths.";

/** Look up the capabilities that the views of a folder need. */
export const loadFolderCapabilities = ({ api, mount }) =>
	loadCapabilities([
		`${api.data}new`,
		api.metadata,
		`${api.metadata}new`,
		"sys/move",
		"sys/undo",
		REVIEW_PATH,
		WRAP_PATH,
		...listMountPaths(mount),
	]);

/** Return the title, breadcrumbs and tabs that all views of a folder share. */
export function describeFolderHeader(folder, can, /** @type {string} */ current = undefined) {
	const views = [["Secrets"], ["Compare", "compare"], ...(folder.isVersioned ? [["Trash", "trash"]] : [])];
	if (hasEndpoint(REVIEW_PATH) && can(REVIEW_PATH, "update", "sudo")) views.push(["Access", "access"]);
	const tabs =
		folder.mount.type !== "cubbyhole" &&
		can(folder.api.metadata, "list") &&
		views.map(([text, view]) => ({ text, href: link(folder.path, { view }), isCurrent: view === current }));
	if (!folder.name) return { ...describeMountHeader(folder.mount, can), tabs };
	return {
		title: folder.name.split("/").at(-2),
		crumbs: splitCrumbs(folder.mount.path, folder.path),
		tabs,
		actions: null,
	};
}

export async function openFolder({ mount, signal }, folder) {
	const can = await loadFolderCapabilities(folder);
	const Create = (kind) =>
		can(`${folder.api.data}new`, "create") &&
		Button({ kind, icon: "plus", href: link(folder.path, { view: "edit" }) }, "Create secret");
	const command = `${formatCLI({ cli: [...(mount.type === "cubbyhole" ? ["write"] : ["kv", "put"]), `${folder.path}my-app`] })} password=-`;
	const empty = () =>
		Empty({
			icon: "key",
			title: "No secrets here yet",
			action: Create(""),
			command,
			text: "A secret is a set of keys and values, typed in or imported from a file. Slashes in its path create folders.",
		});
	const actions = listActions(folder, can);
	const selection = actions.length ? new Set() : undefined;
	const columns = createColumns(folder, can, signal);
	const names = can(folder.api.metadata, "list")
		? await openNameList({
				path: folder.api.metadata,
				signal,
				icon: "key",
				target: (name) => folder.path + name,
				empty,
				selection,
				columns: () => columns,
			})
		: await openUnlistable(folder, signal);
	const header = describeFolderHeader(folder, can);
	return () =>
		Page(
			{ ...header, actions: [header.actions, Create("primary")], requests: () => [buildList(folder)] },
			CubbyholeWarning(mount),
			h("div", { class: "stack kv-folder" }, names()),
			selection?.size > 0 && SelectionBar(selection, (name) => locate(mount, folder.path + name), actions),
		);
}

function listActions(folder, can) {
	const canUse = (path) => folder.isVersioned && hasEndpoint(path) && can(path, "update");
	const canRead = can(`${folder.api.data}new`, "read");
	const canWrite = can(`${folder.api.data}new`, "update");
	return [
		canUse("sys/move") &&
			canRead &&
			can(`${folder.api.metadata}new`, "delete") && {
				text: "Move",
				icon: "next",
				run: (items) => confirmTransfer(folder, items, { isCopy: false }),
			},
		canUse("sys/move") &&
			canRead && { text: "Copy", icon: "copy", run: (items) => confirmTransfer(folder, items, { isCopy: true }) },
		canUse("sys/undo") && canWrite && { text: "Return to a time", icon: "undo", run: (items) => confirmReturn(items) },
		can(`${folder.api.data}new`, "delete") && {
			text: "Delete",
			icon: "trash",
			kind: "danger",
			run: (items) => confirmDeletion(folder, items),
		},
	].filter(Boolean);
}

/** Draw the `actions` for the keys in `selection`. Each receives the items that `findItem` returns for them. */
export function SelectionBar(selection, findItem, actions) {
	const items = [...selection].sort().map(findItem);
	return h(
		"div",
		{ class: "kv-selection", role: "group", "aria-label": "Selection" },
		h("strong", null, `${items.length} selected`),
		actions.map(({ text, icon, kind, run }) => Button({ kind, icon, onclick: reportErrors(() => run(items)) }, text)),
		Button({ kind: "quiet", icon: "close", label: "Clear the selection", onclick: () => selection.clear() }),
	);
}

// Each secret's metadata is a request and an audit entry, so only the rows that scroll into view are loaded.
function watchRows(folder, signal) {
	const details = new Map();
	const names = new WeakMap();
	async function load(name, secret, can) {
		const metadata =
			secret.isVersioned && can(secret.api.metadata, "read") && (await read(secret.api.metadata, {}, signal, PREVIEW));
		const version = metadata?.versions?.[metadata.current_version];
		details.set(name, {
			metadata,
			version,
			state: version && describeState(version),
			canRead: can(secret.api.data, "read"),
		});
	}
	const observer = new IntersectionObserver(async (entries) => {
		const visible = entries.filter((entry) => entry.isIntersecting).map(({ target }) => target);
		for (const row of visible) observer.unobserve(row);
		const secrets = visible.map((row) => locate(folder.mount, folder.path + names.get(row)));
		// After a failure the cells stay empty, and the secret's own page shows the error.
		const can = await loadCapabilities(secrets.flatMap(({ api }) => [api.data, api.metadata])).catch(() => () => false);
		await Promise.allSettled(secrets.map((secret, index) => load(names.get(visible[index]), secret, can)));
		if (visible.length) redraw();
	});
	signal.addEventListener("abort", () => observer.disconnect());
	function watch(name, row) {
		names.set(row, name);
		if (!name.endsWith("/") && !details.has(name)) observer.observe(row);
	}
	return { details, watch };
}

function createColumns(folder, can, signal) {
	const { details, watch } = watchRows(folder, signal);
	const Detail = (Cell) => (name) => details.get(name)?.version && Cell(details.get(name));
	const Version = ({ metadata, state }) =>
		h(
			"span",
			{ class: "kv-version" },
			metadata.current_version,
			state !== "live" && Badge(state === "deleted" ? "warning" : "danger", state),
		);
	const Changed = ({ version, state }) => Time(state === "deleted" ? version.deletion_time : version.created_time);
	async function share(name) {
		const secret = locate(folder.mount, folder.path + name);
		const data = (await readSecret(secret))?.data;
		if (!data) throw new Error(`${name} was deleted in the meantime.`);
		await (await import("./secret.js")).shareSecret(secret, data);
	}
	function Actions(name) {
		const { canRead, state } = details.get(name) ?? {};
		const canShare = canRead && can(WRAP_PATH, "update") && !["deleted", "destroyed"].includes(state);
		return h(
			"div",
			{ class: "actions", oncreate: (element) => watch(name, element.closest("tr")) },
			canShare &&
				Button({ kind: "quiet", icon: "link", label: `Share ${name}`, onclick: reportErrors(() => share(name)) }),
		);
	}
	return [
		folder.isVersioned && { title: "Version", class: "kv-detail", cell: Detail(Version) },
		folder.isVersioned && { title: "Changed", class: "kv-detail", cell: Detail(Changed) },
		folder.isVersioned && {
			title: "By",
			class: "kv-detail",
			cell: Detail(({ metadata }) => Author(metadata.last_updated_by)),
		},
		{ title: "Actions", class: "end", cell: Actions },
	].filter(Boolean);
}

// Show what the token can reach below a folder that it may not list. A search fills in what a rule with `+` matches.
async function openUnlistable(folder, signal) {
	const roots = folder.isVersioned ? [folder.api.data, folder.api.metadata] : [folder.path];
	const scan = isAvailable("search") && scanSecrets({ path: folder.path }, signal);
	const [granted] = await Promise.all([loadGrantedPaths(...roots), scan.started]);
	const paths = granted
		.map(({ path, isPrefix }) => {
			const name = path.slice(roots.find((root) => path.startsWith(root)).length);
			return folder.path + (isPrefix ? name.replace(/[^/]*$/, "") : name);
		})
		.filter((path) => path !== folder.path);
	const Denied = () =>
		Failure(
			{ status: 403, request: buildList(folder) },
			" To open a secret that you may read, enter its path in the search field.",
		);
	return () =>
		scan?.items.length
			? [
					Notice(
						"info",
						"Your token may not list this folder. These secrets are in the folders below it that you may list.",
					),
					scan.view(SecretResults),
					GrantedPaths(paths),
				]
			: [
					paths.length > 0 && Notice("info", OWN_PATHS),
					GrantedPaths(paths),
					scan.isBusy ? Placeholder() : !paths.length && Denied(),
				];
}
