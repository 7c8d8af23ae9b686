// Compare the entries of a folder, such as dev/, staging/ and prod/, key by key, and fill in what one of them lacks.

import { list, loadCapabilities } from "../../api.js";
import { Badge, Button, Muted, Notice } from "../../components/basics.js";
import { Empty, Page, Placeholder } from "../../components/page.js";
import { isRevealed, maskAll, toggleRevealed } from "../../components/secret_value.js";
import { reportErrors } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { formatValue, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { addValues, copyValues } from "./compare_actions.js";
import { compareColumns, findStage, formatName, loadColumn, reloadSecret } from "./comparison.js";
import { describeFolderHeader, loadFolderCapabilities } from "./folder.js";
import { buildList, buildRead, locate } from "./store.js";

const CHOICES_MAX = 50;
const COLUMNS_MAX = 5; // what fits beside the keys
const BADGES = { missing: ["warning", "Missing"], different: ["", "Different"], equal: ["", "Equal"] };

const locateCell = ({ entry }, name) => locate(entry.mount, entry.path + name);

export async function openCompare({ signal }, folder) {
	const [can, { keys }] = await Promise.all([loadFolderCapabilities(folder), list(folder.api.metadata)]);
	const folders = keys.filter((name) => name.endsWith("/"));
	const candidates = folders.length > 1 ? folders : keys.filter((name) => !name.endsWith("/"));
	// Every read is audited, so only names that look like environments are read without a click.
	const environments = candidates.filter((name) => findStage(name) >= 0).sort((a, b) => findStage(a) - findStage(b));
	const state = {
		folder,
		signal,
		choices: [...new Set([...environments, ...candidates])].slice(0, CHOICES_MAX),
		chosen: new Set(environments.length > 1 ? environments.slice(0, COLUMNS_MAX) : []),
		loading: new Map(),
		result: null,
		hidesEqual: false,
	};
	await refresh(state);
	const requests = () => {
		const secrets = state.result?.columns.flatMap((column) =>
			[...column.secrets.keys()].map((name) => locateCell(column, name)),
		);
		return [
			buildList(folder),
			...(secrets ?? []).map((secret) => ({ ...buildRead(secret), label: `Read ${secret.name}` })),
		];
	};
	const text = "Open a folder that has one subfolder or secret for each environment, such as dev/, staging/ and prod/.";
	return () =>
		Page(
			{ ...describeFolderHeader(folder, can, "compare"), requests },
			state.choices.length > 1
				? [Choices(state), Result(state)]
				: Empty({ icon: "swap", title: "Nothing to compare here", text }),
		);
}

async function refresh(state) {
	const names = state.choices.filter((name) => state.chosen.has(name));
	state.latest = names;
	if (names.length < 2) return;
	for (const name of names)
		if (!state.loading.has(name)) state.loading.set(name, loadColumn(state.folder, name, state.signal));
	const columns = await Promise.all(names.map((name) => state.loading.get(name)));
	const rows = compareColumns(columns);
	const can = await loadCapabilities(
		rows.flatMap(({ name }) => columns.map((column) => locateCell(column, name).api.data)),
	);
	if (state.latest === names) state.result = { columns, rows, can };
}

function Choices(state) {
	const toggle = (name) =>
		reportErrors(() => {
			if (!state.chosen.delete(name)) state.chosen.add(name);
			state.result = null;
			maskAll();
			return refresh(state);
		});
	const Choice = (name) =>
		h(
			"label",
			{ class: "kv-choice" },
			h("input", {
				type: "checkbox",
				checked: state.chosen.has(name),
				disabled: !state.chosen.has(name) && state.chosen.size >= COLUMNS_MAX,
				onchange: toggle(name),
			}),
			h("code", null, name),
		);
	return h("div", { class: "row", role: "group", "aria-label": "Columns" }, state.choices.map(Choice));
}

function Result(state) {
	if (state.chosen.size < 2)
		return Empty({
			icon: "swap",
			title: "Choose two or more",
			text: "Their secrets are read and compared key by key.",
		});
	if (!state.result) return Placeholder();
	const { columns, rows } = state.result;
	const count = (name) => rows.filter((row) => row.state === name).length;
	const shown = rows.filter((row) => !state.hidesEqual || row.state !== "equal");
	const KeyCell = ({ name, key }) => h("code", null, name && Muted(`${name} › `), key);
	const isShown = isRevealed(state);
	const onchange = (event) => (state.hidesEqual = event.target.checked);
	return h(
		"div",
		{ class: "stack tight kv-compare" },
		columns.map(({ error }) => error && Notice("warning", error)),
		h(
			"div",
			{ class: "title" },
			h(
				"p",
				{ class: "muted" },
				`${pluralize(rows.length, "key")}: ${count("missing")} missing somewhere, ${count("different")} different, ${count("equal")} equal`,
			),
			h(
				"div",
				null,
				h(
					"label",
					{ class: "kv-choice" },
					h("input", { type: "checkbox", checked: state.hidesEqual, onchange }),
					"Hide equal keys",
				),
				Button(
					{ icon: isShown ? "hide" : "eye", onclick: () => toggleRevealed(state) },
					isShown ? "Hide values" : "Reveal values",
				),
			),
		),
		shown.length > 0 &&
			Table({
				label: "Comparison",
				rows: shown,
				columns: [
					{ title: "Key", cell: KeyCell },
					...columns.map((column, index) => ({
						title: formatName(column),
						cell: (row) => Cell(state, row, row.cells[index]),
					})),
					{
						title: "State",
						cell: (row) =>
							BADGES[row.state] && h("span", { class: BADGES[row.state][0] || "muted" }, BADGES[row.state][1]),
					},
				],
			}),
		h("p", { class: "help" }, "Within a row, the same letter means the same value."),
	);
}

function Cell(state, row, cell) {
	if (cell.state === "unknown") return Muted("Not read");
	const { column, variant } = cell;
	const secret = locateCell(column, row.name);
	const sources = row.cells.filter((other) => other.state === "present" && other.variant !== variant);
	const canWrite =
		sources.length > 0 && state.result.can(secret.api.data, "read", column.secrets.has(row.name) ? "update" : "create");
	const location = `${row.key}${row.name && ` of ${row.name}`} to ${formatName(column)}`;
	const change = (action) =>
		reportErrors(async () => {
			const index = row.cells.indexOf(cell);
			const missingRows = state.result.rows.filter(
				({ name, cells }) => name === row.name && cells[index].state === "missing",
			);
			if (await action({ secret, row, target: cell, sources, missingRows })) {
				// "Equal" must not rest on values from before the dialog.
				const known = state.result.columns.filter((other) => other === column || other.secrets.has(row.name));
				await Promise.all(known.map((other) => reloadSecret(other, row.name)));
			}
			await refresh(state);
		});
	const copyButton =
		canWrite && Button({ kind: "quiet", icon: "swap", label: `Copy ${location}`, onclick: change(copyValues) });
	if (cell.state === "missing") {
		const add = { kind: "kv-missing", icon: "plus", "aria-label": `Add ${location}`, onclick: change(addValues) };
		return h("div", { class: "kv-cell" }, canWrite ? Button(add, "Add") : Badge("warning", "Missing"), copyButton);
	}
	return h(
		"div",
		{ class: "kv-cell" },
		h(
			"a",
			{
				class: `kv-variant kv-variant-${row.state === "equal" ? "equal" : variant}`,
				href: link(secret.path),
				title: `Open ${secret.name}`,
			},
			String.fromCharCode(65 + variant),
		),
		isRevealed(state)
			? h("pre", { translate: "no" }, formatValue(cell.value))
			: h("span", { class: "mask", role: "img", "aria-label": "Hidden" }, "••••••"),
		copyButton,
	);
}
