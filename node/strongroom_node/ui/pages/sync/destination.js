// One sync destination: the status of each of its secrets, and its settings.

import { loadCapabilities, read } from "../../api.js";
import { Badge, Button } from "../../components/basics.js";
import { watchStatus } from "../../components/live_status.js";
import { Empty, Page, Section, Time } from "../../components/page.js";
import { reportErrors } from "../../components/status.js";
import { Properties, Table } from "../../components/table.js";
import { formatLabel, formatValue } from "../../format.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { addSecret, deleteDestination, retrySecrets, stopSyncing } from "./changes.js";
import { loadPauseNotice } from "./pause.js";
import {
	Counts,
	DESTINATIONS,
	findPollIntervalMs,
	formatDestinationPath,
	isRetriable,
	listSecrets,
	STORES,
	Status,
} from "./stores.js";

const ROWS_MAX = 200;
const FILTER_FROM = 10;

const formatDataPath = ({ mount, secret_name: name }) => `${mount}/data/${name}`;

function RetryButton(state, secrets, text, kind) {
	const onclick = reportErrors(async () => {
		state.isRetrying = true;
		await retrySecrets(state, secrets).finally(() => (state.isRetrying = false));
	});
	return Button({ kind, busy: state.isRetrying, onclick }, text);
}

const Name = ({ path, copies }) => [
	h("a", { class: "mono", href: link(path) }, path),
	h("p", { class: "help" }, copies.length > 1 ? `${copies[0]} and ${copies.length - 1} more` : copies[0]),
];

function Secrets(state) {
	const { secrets, may } = state;
	const text = "Add one here, or on the Sync tab of a secret.";
	if (!secrets.length) return Empty({ icon: "cloud", title: "No secret is synced here", text });
	const canRetry = (row) => may.add && isRetriable(row) && state.canRead(row);
	const failed = secrets.filter(canRetry);
	const Actions = (row) =>
		h(
			"div",
			{ class: "actions" },
			canRetry(row) && RetryButton(state, [row], "Retry", "quiet"),
			may.remove && Button({ kind: "quiet danger", onclick: () => stopSyncing(state, row) }, "Stop syncing"),
		);
	const columns = [
		{ title: "Secret", class: "sync-cell", cell: Name },
		{ title: "Status", class: "sync-cell", cell: Status },
		{ title: "Updated", class: "sync-time", cell: (row) => Time(row.updated_at) },
		{ title: "Actions", class: "end", cell: Actions },
	];
	const rows = secrets.filter((row) => row.path.toLowerCase().includes(state.filter.toLowerCase()));
	const oninput = (event) => (state.filter = event.target.value);
	const filter = { class: "filter", type: "search", "aria-label": "Filter", placeholder: "Filter", oninput };
	return Section(
		{
			title: "Secrets",
			actions: [Counts(secrets), failed.length > 1 && RetryButton(state, failed, "Retry all failed")],
		},
		(secrets.length > FILTER_FROM || Boolean(state.filter)) && h("input", { ...filter, value: state.filter }),
		Table({ label: "Secrets", columns, rows, key: (row) => row.path, limit: ROWS_MAX }),
		rows.length > ROWS_MAX && h("p", { class: "help" }, `The first ${ROWS_MAX} are shown, failed ones first.`),
	);
}

function Settings({ path, may }, { connection_details: details, options }) {
	const Value = (value) => h("code", null, formatValue(value));
	const pairs = Object.entries({ ...details, ...options }).filter(([, value]) => formatValue(value) !== "{}");
	return Section(
		{ title: "Settings", actions: may.edit && Button({ icon: "edit", href: link(path, { view: "edit" }) }, "Edit") },
		Properties(pairs.map(([name, value]) => [formatLabel(name), Value(value)])),
	);
}

/** @type {(page: any, destination: import("./stores.js").Destination) => Promise<() => unknown>} */
export async function openDestination(page, destination) {
	const { signal } = page;
	const { type, name } = destination;
	const path = formatDestinationPath(destination);
	const statusPath = `${path}/associations`;
	const [settings, can, pauseNotice] = await Promise.all([
		read(path, {}, signal),
		loadCapabilities([path, statusPath, `${statusPath}/set`, `${statusPath}/remove`]),
		loadPauseNotice(),
	]);
	const header = { title: name, crumbs: [[DESTINATIONS, DESTINATIONS], [`${type}/`], [name, path]] };
	if (!settings) return () => Page(header, Empty({ icon: "search", title: "This destination does not exist" }));
	const isPurging = Boolean(settings.purge_initiated_at);
	const may = {
		add: !isPurging && can(`${statusPath}/set`, "update"),
		remove: !isPurging && can(`${statusPath}/remove`, "update"),
		edit: !isPurging && can(path, "update"),
	};
	async function load(options) {
		if (!can(statusPath, "read")) return;
		const secrets = await listSecrets(destination, signal, options);
		// Only a token that may read a secret may send it.
		const canOnData = await loadCapabilities(secrets.filter(isRetriable).map(formatDataPath));
		Object.assign(state, { secrets, canRead: (row) => canOnData(formatDataPath(row), "read") });
	}
	const live = watchStatus(signal, load, () => findPollIntervalMs(state.secrets ?? []));
	const state = { name, path, may, signal, refresh: live.refresh, secrets: null, filter: "", isRetrying: false };
	await live.start();
	const actions = [
		can(path, "delete") && Button({ kind: "danger", icon: "trash", onclick: () => deleteDestination(state) }, "Delete"),
		may.add && Button({ kind: "primary", icon: "plus", onclick: () => addSecret(state) }, "Sync a secret"),
	];
	const requests = () => [
		{ label: "Read the status of its secrets", method: "GET", path: statusPath },
		{ label: "Read its settings", method: "GET", path },
	];
	const badge = isPurging ? Badge("danger", "Being deleted") : Badge("", STORES[type]);
	return () =>
		Page(
			{ ...header, badge, actions, requests },
			pauseNotice,
			state.secrets && live.view(Secrets(state)),
			Settings(state, settings),
		);
}
