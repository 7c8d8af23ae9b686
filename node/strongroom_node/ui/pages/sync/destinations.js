// The sync destinations, each with the number of its secrets by status.

import { loadCapabilities, PREVIEW } from "../../api.js";
import { Badge, Button, Icon, Muted } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { watchStatus } from "../../components/live_status.js";
import { Empty, Page } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { h, redraw } from "../../render.js";
import { link } from "../../router.js";
import { loadPauseNotice } from "./pause.js";
import {
	Counts,
	DESTINATIONS,
	findPollIntervalMs,
	formatDestinationPath,
	listDestinations,
	listSecrets,
	STORES,
} from "./stores.js";

function chooseStore(types) {
	const Card = (type) =>
		h(
			"a",
			{ class: "card", href: link(formatDestinationPath({ type, name: "{name}" })) },
			Icon("cloud"),
			h("div", null, STORES[type]),
			Icon("next"),
		);
	return openDialog("Add a destination", () => h("div", { class: "cards" }, types.map(Card)));
}

// One at a time, because each response can have 20,000 secrets.
async function loadSecrets(destinations, secrets, signal) {
	for (const destination of destinations) {
		secrets.set(destination, await listSecrets(destination, signal, PREVIEW).catch(() => null));
		if (signal.aborted) return;
		redraw();
	}
}

function Summary(secrets) {
	if (secrets === undefined) return Muted("Loading…");
	if (secrets === null) return Badge("", "Unknown");
	return secrets.length ? Counts(secrets) : Muted("None yet");
}

/** @param {any} page */
export async function openDestinations({ signal }) {
	const [destinations, pauseNotice] = await Promise.all([listDestinations(), loadPauseNotice()]);
	const formatStatusPath = (destination) => `${formatDestinationPath(destination)}/associations`;
	const formatNewPath = (type) => formatDestinationPath({ type, name: "new" });
	const can = await loadCapabilities([
		...destinations.map(formatStatusPath),
		...destinations.map(formatDestinationPath),
		...Object.keys(STORES).map(formatNewPath),
	]);
	const readable = destinations.filter((destination) => can(formatStatusPath(destination), "read"));
	const secrets = new Map();
	const getIntervalMs = () => findPollIntervalMs([...secrets.values()].flatMap((rows) => rows ?? []));
	const live = watchStatus(signal, () => loadSecrets(readable, secrets, signal), getIntervalMs);
	live.refresh();
	const columns = [
		{
			title: "Destination",
			cell: (row) =>
				can(formatDestinationPath(row), "read")
					? h("a", { href: link(formatDestinationPath(row)) }, row.name)
					: row.name,
		},
		{ title: "Store", cell: (row) => STORES[row.type] },
		{ title: "Secrets", cell: (row) => (readable.includes(row) ? Summary(secrets.get(row)) : "–") },
	];
	const types = Object.keys(STORES).filter((type) => can(formatNewPath(type), "create"));
	const Add = () =>
		types.length > 0 &&
		Button({ kind: "primary", icon: "plus", onclick: () => chooseStore(types) }, "Add a destination");
	const header = {
		title: "Sync",
		summary: "Keep copies of secrets in AWS Secrets Manager, Azure Key Vault or Google Secret Manager.",
		actions: destinations.length > 0 && Add(),
		requests: () => [{ label: "List the destinations", method: "LIST", path: DESTINATIONS }],
	};
	const text = "Add a destination, then choose the secrets to send there.";
	return () =>
		Page(
			header,
			pauseNotice,
			destinations.length
				? live.view(Table({ label: "Destinations", columns, rows: destinations, key: formatDestinationPath }))
				: Empty({ icon: "cloud", title: "No destinations", text, action: Add() }),
		);
}
