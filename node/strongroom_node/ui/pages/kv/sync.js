// The external stores that a secret is synced to.

import { loadCapabilities, send, write } from "../../api.js";
import { Button, Field, Options } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { watchStatus } from "../../components/live_status.js";
import { Empty, Page, Time } from "../../components/page.js";
import { announce, reportErrors } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { h } from "../../render.js";
import { DESTINATIONS, findPollIntervalMs, isRetriable, listDestinations, STORES, Status } from "../sync/stores.js";
import { describeHeader } from "./secret.js";
import { loadPermissions, SYNC_STATUS_PATH } from "./store.js";

const formatPath = ({ type, name }, action) => `${DESTINATIONS}${type}/${name}/associations/${action}`;
const formatDestination = ({ type, name }) => `${name} (${STORES[type] ?? type})`;

const listPermittedDestinations = async () =>
	(await loadCapabilities([DESTINATIONS]))(DESTINATIONS, "list") ? listDestinations() : [];

export async function openSync(page, secret) {
	const fields = { mount: secret.mount.path.slice(0, -1), secret_name: secret.name };
	const request = { label: "Read the status", method: "GET", path: SYNC_STATUS_PATH, query: fields };
	let rows = [];
	async function load(options) {
		rows = Object.values(
			(await send({ ...request, ...options, signal: page.signal }))?.data.associated_destinations ?? {},
		);
	}
	const live = watchStatus(page.signal, load, () => findPollIntervalMs(rows));
	const [may, destinations] = await Promise.all([loadPermissions(secret), listPermittedDestinations(), live.start()]);
	const can = await loadCapabilities(
		[...destinations, ...rows].flatMap((row) => [formatPath(row, "set"), formatPath(row, "remove")]),
	);
	const change = (destination, action) => write(formatPath(destination, action), fields).then(live.refresh);
	const canSet = (destination) => may.read && can(formatPath(destination, "set"), "update");
	const listUnused = () =>
		destinations.filter((row) => canSet(row) && !rows.some(({ type, name }) => type === row.type && name === row.name));
	async function add() {
		const choices = listUnused();
		let index = "0";
		const text = () => [
			Field(
				{
					id: "destination",
					label: "Destination",
					tag: "select",
					value: index,
					onchange: (event) => (index = event.target.value),
				},
				Options(choices.map((row, number) => [String(number), formatDestination(row)])),
			),
			h(
				"p",
				null,
				"The values are written there now and after every change. Everyone with access to that store can read them.",
			),
		];
		if (
			await confirmAction({
				title: `Sync ${secret.name}`,
				text,
				action: "Sync",
				kind: "primary",
				run: () => change(choices[index], "set"),
			})
		)
			announce(`Added ${choices[index].name}.`);
	}
	const stop = (row) =>
		confirmAction({
			title: `Stop syncing to ${row.name}?`,
			text: `The copy in ${formatDestination(row)} is deleted.`,
			action: "Stop syncing",
			run: () => change(row, "remove"),
		});
	const Actions = (row) =>
		h(
			"div",
			{ class: "actions" },
			isRetriable(row) &&
				canSet(row) &&
				Button({ kind: "quiet", onclick: reportErrors(() => change(row, "set")) }, "Retry"),
			can(formatPath(row, "remove"), "update") &&
				Button({ kind: "quiet danger", onclick: () => stop(row) }, "Stop syncing"),
		);
	const columns = [
		{ title: "Destination", cell: formatDestination },
		{ title: "Status", cell: Status },
		{ title: "Updated", cell: (row) => Time(row.updated_at) },
		{ title: "Actions", class: "end", cell: Actions },
	];
	const Add = () =>
		listUnused().length > 0 && Button({ kind: "primary", icon: "plus", onclick: add }, "Add destination");
	const text = "Sync keeps a copy in AWS Secrets Manager, Azure Key Vault or Google Secret Manager.";
	return () =>
		Page(
			{ ...describeHeader(secret, may, "sync"), actions: Add(), requests: () => [request] },
			live.view(
				rows.length
					? Table({ label: "Destinations", columns, rows })
					: Empty({ icon: "cloud", title: "This secret is not synced", text }),
			),
		);
}
