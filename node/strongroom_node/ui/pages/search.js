// Search the names of secrets in all key/value mounts, while the user types.

import { write } from "../api.js";
import { Badge, Field, focus, Icon } from "../components/basics.js";
import { Empty, Page, Time } from "../components/page.js";
import { startScan } from "../components/scan.js";
import { Table } from "../components/table.js";
import { pluralize } from "../format.js";
import { h, redraw } from "../render.js";
import { link } from "../router.js";

const PATH = "sys/search";
const TYPING_DELAY_MS = 200;

/**
 * Turn typed words into the fields of `sys/search`. A word such as `owner=payments` selects by custom metadata.
 * @param {string} typed
 * @returns {{text: string, where?: Record<string, string>}}
 */
export function parseSearch(typed) {
	const words = typed.trim().split(/\s+/);
	const pairs = words.map((word) => word.match(/^(\w[\w.-]*)=(.+)$/)?.slice(1));
	const text = words.filter((_, index) => !pairs[index]).join(" ");
	return pairs.some(Boolean) ? { text, where: Object.fromEntries(pairs.filter(Boolean)) } : { text };
}

export const SecretResults = (rows) =>
	Table({
		label: "Results",
		rows,
		key: (row) => row.path,
		columns: [
			{
				title: "Secret",
				cell: (row) =>
					h(
						"a",
						{ class: "entry", href: link(row.path) },
						Icon("file"),
						h("code", null, row.path),
						row.deleted && Badge("", "Deleted"),
					),
			},
			{ title: "Version", cell: (row) => row.version ?? "–" },
			{ title: "Updated", cell: (row) => (row.updated_time ? Time(row.updated_time) : "–") },
		],
	});

/** Start a scan (see scan.js) for the secrets that match the fields of `sys/search`. */
export const scanSecrets = (fields, signal) =>
	startScan({
		signal,
		async step(after) {
			const { data } = await write(PATH, { ...fields, after }, signal);
			return { items: data.results, next: data.next };
		},
	});

export default async function openSearch(page) {
	let typed = page.query.text ?? "";
	let shown, timer, controller;
	async function search() {
		clearTimeout(timer);
		if (page.signal.aborted) return;
		controller?.abort();
		controller = new AbortController();
		const [text, signal] = [typed.trim(), AbortSignal.any([page.signal, controller.signal])];
		history.replaceState(null, "", link(PATH, { text }));
		const scan = text && scanSecrets(parseSearch(text), signal);
		await scan.started; // until then, the previous results stay
		if (!signal.aborted) shown = scan;
		redraw();
	}
	function oninput(event) {
		typed = event.target.value;
		clearTimeout(timer);
		timer = setTimeout(search, TYPING_DELAY_MS);
	}
	function requests() {
		const body = parseSearch(typed);
		return [{ label: "Search", method: "POST", path: PATH, body, cli: body.where ? undefined : ["kv", "find", typed] }];
	}
	const Nothing = () =>
		Empty({ icon: "search", title: "No matches", text: "Only the folders that your token may list are searched." });
	const describe = ({ items, next, isBusy }) =>
		items.length ? `${next ? "At least " : ""}${pluralize(items.length, "secret")}` : isBusy && "Searching…";
	await search();
	return () =>
		Page(
			{ title: "Search", requests },
			h(
				"div",
				{ class: "stack tight" },
				h(
					"form",
					{ onsubmit: search },
					Field({
						id: "search-text",
						label: "Words in the path",
						help: "A word such as owner=payments selects by custom metadata.",
						value: typed,
						oninput,
						oncreate: focus,
					}),
				),
				h("p", { class: "muted", "aria-live": "polite" }, shown && describe(shown)),
				shown
					? shown.view(SecretResults, Nothing)
					: Empty({
							icon: "search",
							title: "Find a secret by name",
							text: "The search covers all key/value mounts, and never reads values.",
						}),
			),
		);
}
