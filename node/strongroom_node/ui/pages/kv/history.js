// The versions of a secret: compare any two, restore, undelete and destroy.

import { read, write } from "../../api.js";
import { Badge, Button, Field, Options } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { SecretDiff } from "../../components/diff.js";
import { Empty, Page, Time } from "../../components/page.js";
import { maskAll } from "../../components/secret_value.js";
import { announce, reportErrors } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { h } from "../../render.js";
import { link, reload } from "../../router.js";
import { Author } from "../people/caller.js";
import { confirmRestore, describeHeader } from "./secret.js";
import { describeState, loadPermissions, readSecret, undeleteVersion } from "./store.js";
import { describeSyncedDeletion, listSyncedPaths } from "./synced.js";

export async function openHistory(_page, secret) {
	const [may, metadata] = await Promise.all([loadPermissions(secret), read(secret.api.metadata)]);
	const versions = Object.entries(metadata?.versions ?? {})
		.map(([number, version]) => ({ ...version, number: Number(number), state: describeState(version) }))
		.sort((a, b) => b.number - a.number);
	const live = versions.filter(({ state }) => state === "live").map(({ number }) => String(number));
	const isCurrent = ({ number }) => number === metadata.current_version;
	const hasAuthors = versions.some((version) => version.created_by?.actor);
	const columns = [
		{
			title: "Version",
			cell: (version) =>
				h(
					"div",
					{ class: "row" },
					may.read
						? h("a", { href: link(secret.path, { version: version.number }) }, `Version ${version.number}`)
						: `Version ${version.number}`,
					isCurrent(version) && Badge("", "current"),
					version.state !== "live" && Badge(version.destroyed ? "danger" : "warning", version.state),
				),
		},
		{ title: "Written", cell: (version) => Time(version.created_time) },
		hasAuthors && { title: "By", cell: (version) => Author(version.created_by) },
		{ title: "Actions", class: "end", cell: (version) => VersionActions(secret, may, version, isCurrent(version)) },
	];
	const comparison = may.read && live.length > 1 ? await openComparison(secret, live) : null;
	const requests = () => [
		{
			label: "Read the metadata",
			method: "GET",
			path: secret.api.metadata,
			cli: ["kv", "metadata", "get", secret.path],
		},
	];
	return () =>
		Page(
			{ ...describeHeader(secret, may, "history"), requests },
			comparison?.(),
			versions.length
				? Table({ label: "Versions", columns, rows: versions, key: ({ number }) => number })
				: Empty({ icon: "clock", title: "No versions" }),
		);
}

function VersionActions(secret, may, { number, state }, isCurrent) {
	const Action = (text, run, kind = "") =>
		Button({ kind: `quiet ${kind}`, "aria-label": `${text} version ${number}`, onclick: reportErrors(run) }, text);
	return h(
		"div",
		{ class: "actions" },
		state === "live" &&
			!isCurrent &&
			may.read &&
			may.update &&
			Action("Restore", () => confirmRestore(secret, may, number)),
		state === "deleted" && may.undelete && Action("Undelete", () => undeleteVersion(secret, may, number).then(reload)),
		state !== "destroyed" &&
			may.destroy &&
			Action("Destroy", () => confirmDestruction(secret, number, isCurrent), "danger"),
	);
}

async function confirmDestruction(secret, version, isCurrent) {
	const synced = describeSyncedDeletion(isCurrent ? await listSyncedPaths(secret.path) : []);
	const run = () => write(secret.api.destroy, { versions: [version] });
	const question = {
		title: `Destroy version ${version}?`,
		text: `Its data is erased. ${synced}`.trim(),
		action: "Destroy",
		name: secret.name.split("/").at(-1),
		run,
	};
	if (!(await confirmAction(question))) return;
	announce(`Destroyed version ${version}.`);
	reload();
}

// Start with the latest change. Other versions are read only on request, because each read is audited.
async function openComparison(secret, numbers) {
	const state = { from: numbers[1], to: numbers[0], result: null };
	const compare = reportErrors(async () => {
		const { from, to } = state;
		const result = await Promise.all(
			[from, to].map(async (version) => (await readSecret(secret, version))?.data ?? {}),
		);
		maskAll();
		if (from === state.from && to === state.to) state.result = result;
	});
	await compare();
	const Choice = (id, label) =>
		Field(
			{
				id,
				label,
				tag: "select",
				value: state[id],
				onchange: (event) => Object.assign(state, { [id]: event.target.value, result: null }),
			},
			Options(numbers.map((number) => [number, `Version ${number}`])),
		);
	return () =>
		h(
			"div",
			{ class: "card stack tight" },
			h(
				"form",
				{ class: "inline", onsubmit: compare },
				Choice("from", "From"),
				Choice("to", "To"),
				Button({ type: "submit" }, "Compare"),
			),
			state.result && SecretDiff(...state.result),
		);
}
