// One version of a secret, with its values masked.

import { loadCapabilities, read } from "../../api.js";
import { Badge, Button, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Failure, openCopyAs, Page, Placeholder, splitCrumbs, Time } from "../../components/page.js";
import { isRevealed, SecretValue, toggleRevealed } from "../../components/secret_value.js";
import { copyText, reportErrors } from "../../components/status.js";
import { Properties } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { currentNamespace, link, navigate, reload } from "../../router.js";
import { listSecretTabs } from "../registry.js";
import { openShareDialog } from "../share/create.js";
import { openDownload } from "./download.js";
import { confirmWrite } from "./review.js";
import { buildSnippets } from "./snippets.js";
import {
	buildDelete,
	buildRead,
	buildWrite,
	canUndoDeletion,
	deleteSecret,
	describeState,
	loadPermissions,
	readSecret,
	undeleteVersion,
} from "./store.js";
import { describeSyncedDeletion, listSyncedPaths } from "./synced.js";

/** Return the title, breadcrumbs and tabs that all views of a secret share. */
export function describeHeader(secret, may, current) {
	const views = [
		["Secret", undefined],
		may.readMetadata && ["History", "history"],
		may.readMetadata && ["Metadata", "metadata"],
		may.readAccess && ["Access", "access"],
		may.readSync && ["Sync", "sync"],
	].filter(Boolean);
	const tabs = [
		...views.map(([text, view]) => ({ text, href: link(secret.path, { view }), isCurrent: view === current })),
		...listSecretTabs(secret.path),
	];
	return {
		title: secret.name.split("/").at(-1),
		crumbs: splitCrumbs(secret.mount.path, secret.path),
		tabs: tabs.length > 1 && tabs,
	};
}

async function isOwnFolder({ api }) {
	const can = await loadCapabilities([`${api.metadata}/`, `${api.data}/new`]);
	return can(`${api.metadata}/`, "list") || can(`${api.data}/new`, "read");
}

// Replacing the address keeps the Back button working.
function openAsFolder({ path }) {
	location.replace(link(`${path}/`));
	return Placeholder;
}

export async function openSecret({ query }, secret) {
	const may = await loadPermissions(secret);
	if (!may.read && !may.readMetadata && !may.create && !may.update && (await isOwnFolder(secret)))
		return openAsFolder(secret);
	const [shown, metadata] = await Promise.all([
		may.read ? readSecret(secret, query.version) : undefined,
		may.readMetadata && (query.version || !may.read) ? read(secret.api.metadata) : null,
	]);
	const version = shown?.metadata?.version;
	const isLatest = !query.version || version === metadata?.current_version;
	const Edit = (text) => Button({ kind: "primary", icon: "edit", href: link(secret.path, { view: "edit" }) }, text);
	const canDelete =
		shown?.data !== null && shown !== null && ((may.delete && isLatest) || (may.deleteVersion && version));
	const name = secret.name.split("/").at(-1);
	const snippets =
		isLatest && shown?.data
			? buildSnippets({ secret, data: shown.data, origin: location.origin, namespace: currentNamespace() })
			: [];
	const share = () => shareSecret(secret, shown.data, isLatest ? undefined : version);
	const actions = [
		shown?.data && may.share && Button({ icon: "link", onclick: reportErrors(share) }, "Share"),
		canDelete &&
			Button(
				{ kind: "danger", icon: "trash", onclick: reportErrors(() => requestDeletion(secret, may, version, isLatest)) },
				"Delete",
			),
		shown !== null && may.update && isLatest && Edit(shown?.data ? "Edit" : "Write new version"),
		shown?.data &&
			may.update &&
			!isLatest &&
			Button(
				{ kind: "primary", icon: "undo", onclick: reportErrors(() => confirmRestore(secret, may, version)) },
				"Restore",
			),
	];
	const requests = () => [
		buildRead(secret, query.version),
		shown?.data && isLatest && buildWrite(secret, shown.data, version),
		buildDelete(secret),
		...snippets,
	];
	const badge =
		version && Badge(isLatest ? "" : "warning", isLatest ? `Version ${version}` : `Older version ${version}`);
	function Content() {
		if (shown === undefined) return Failure({ status: 403, request: buildRead(secret) });
		if (shown === null) {
			const action = [
				may.create && !query.version && Edit("Create"),
				h("a", { href: link(`${secret.path}/`) }, "Open the folder of this name"),
			];
			return Empty({ icon: "search", title: query.version ? "No such version" : "No secret at this path", action });
		}
		return shown.data ? Values(name, shown, snippets) : Removed(secret, may, shown.metadata);
	}
	return () => Page({ ...describeHeader(secret, may), badge, actions, requests }, Content());
}

/** Let the user share keys of `data`. The link gets the values that `version`, or the latest one, has by then. */
export function shareSecret(secret, data, version = undefined) {
	async function readValues() {
		const current = await readSecret(secret, version);
		if (!current?.data) throw new Error(`${secret.name} was deleted in the meantime.`);
		return current.data;
	}
	return openShareDialog(secret, Object.keys(data), readValues, version);
}

function Toolbar(name, data, snippets) {
	const keys = Object.keys(data);
	const isShown = keys.every((key) => isRevealed(key));
	function toggleAll() {
		for (const key of keys) if (isRevealed(key) === isShown) toggleRevealed(key);
	}
	const Tool = (icon, text, onclick) => Button({ kind: "quiet", icon, onclick }, text);
	return h(
		"div",
		null,
		keys.length > 1 && Tool(isShown ? "hide" : "eye", isShown ? "Hide all" : "Reveal all", toggleAll),
		Tool("copy", "Copy JSON", () => copyText(JSON.stringify(data, null, 2), "the secret as JSON")),
		Tool("download", "Download", () => openDownload(name, data)),
		snippets.length > 0 && Tool("terminal", "Use this secret", () => openCopyAs(snippets, "Use this secret")),
	);
}

function Values(name, { data, metadata }, snippets) {
	const entries = Object.entries(data);
	const labels = Object.entries(metadata?.custom_metadata ?? {});
	return h(
		"div",
		{ class: "stack tight" },
		metadata?.deletion_time && Notice("warning", "This version will be deleted ", Time(metadata.deletion_time), "."),
		h(
			"div",
			{ class: "title" },
			h(
				"p",
				{ class: "muted" },
				pluralize(entries.length, "key"),
				metadata && [", written ", Time(metadata.created_time)],
			),
			Toolbar(name, data, snippets),
		),
		entries.length > 0 && Properties(entries.map(([key, value]) => [h("code", null, key), SecretValue(key, value)])),
		labels.length > 0 &&
			h(
				"div",
				{ class: "row" },
				labels.map(([key, value]) => Badge("", `${key}: ${value}`)),
			),
	);
}

function Removed(secret, may, metadata) {
	const state = describeState(metadata);
	const onclick = reportErrors(() => undeleteVersion(secret, may, metadata.version).then(reload));
	return Empty({
		icon: "trash",
		title: `Version ${metadata.version} is ${metadata.destroyed ? "destroyed" : "deleted"}`,
		text: state === "destroyed" ? "Its data is gone permanently." : "Its data can still be recovered.",
		action: state !== "destroyed" && may.undelete && Button({ icon: "undo", onclick }, "Undelete"),
	});
}

async function requestDeletion(secret, may, version, isLatest) {
	const run = () => deleteSecret(secret, may, version);
	const question = { title: `Delete ${secret.name}?`, action: "Delete", run };
	if (secret.isVersioned) {
		// Without the metadata, a version that was opened by its number may be the latest.
		const synced = describeSyncedDeletion(isLatest || !may.readMetadata ? await listSyncedPaths(secret.path) : []);
		const canUndo = canUndoDeletion(secret, may);
		const text = [
			h("p", null, "Applications can no longer read this version.", !canUndo && " Your token may not undelete it."),
			synced && Notice("warning", synced),
		];
		if (canUndo && !synced) await run();
		else if (!(await confirmAction({ ...question, text }))) return;
		return reload();
	}
	// Only the next page has the data for an undo, so the user must not rely on one.
	const name = secret.name.split("/").at(-1);
	const text = "This mount keeps no versions, and has no trash.";
	if (await confirmAction({ ...question, text, name })) navigate(secret.folder);
}

/** Show what restoring a version would change, then write its data as a new version. */
export async function confirmRestore(secret, may, version) {
	const old = await readSecret(secret, version);
	if (!old?.data) throw new Error(`Version ${version} is no longer readable.`);
	const plan = ({ before }) => ({
		data: old.data,
		warning: !before?.data && "The latest version is deleted. Restoring makes the secret readable again.",
	});
	const Input = ({ cas }) => h("p", null, `The data of version ${version} becomes version ${cas + 1}.`);
	if (await confirmWrite(secret, may, { title: `Restore version ${version}?`, action: "Restore", plan, Input }))
		navigate(secret.path);
}
