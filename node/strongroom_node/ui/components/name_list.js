// A filterable list of names that loads in pages, so that a folder of any size opens at once.

import { list, PREVIEW, read } from "../api.js";
import { pluralize } from "../format.js";
import { h, redraw } from "../render.js";
import { currentNamespace, link } from "../router.js";
import { Button, Icon, Notice } from "./basics.js";
import { Empty } from "./page.js";
import { sortRows, Table } from "./table.js";

const PAGE_NAMES = 200;
const SCAN_NAMES = 5000; // per request while a filter needs all names

/**
 * Load the first page of the list at `path`, and return its view. `target(name)` is a name's route or null, `empty` the
 * view of an empty list, and `columns(info, isSmall)` returns further columns, given the list's `key_info` and whether one
 * page has all names. `prepare(names)` loads what their rows need. `actions(selection, labels)` draws the buttons for the
 * checked rows, which are among those that pass `isSelectable`. A page with its own buttons passes a `selection` instead.
 * @param {{path: string, signal: AbortSignal, target: (name: string) => string | null, query?: object, icon?: string, empty?: () => any, columns?: (info: object, isSmall: boolean) => object[], nameOf?: (name: string, info?: object) => string, pageSize?: number, prepare?: (names: string[]) => Promise<unknown>, selection?: Set<string>, isSelectable?: (name: string) => boolean, actions?: (selection: Set<string>, labels: string[]) => any}} options
 */
export async function openNameList({ columns = () => [], nameOf = (name) => name, pageSize = PAGE_NAMES, ...options }) {
	const { path, signal, target, query, icon, empty } = options;
	const state = {
		isSelectable: options.selection && (() => true),
		...options,
		pageSize,
		names: new Set(),
		info: {},
		last: "",
		isComplete: false,
		isLoading: false,
		filter: "",
		shown: pageSize,
		error: "",
		order: {},
		selection: options.selection ?? new Set(),
		prepared: new Set(),
		labelOf: (name) => nameOf(name, state.info[name]),
	};
	const needsAll = () => Boolean(state.filter || state.order.column);
	async function loadPage(limit) {
		const { keys, key_info: info } = await list(path, { after: state.last, limit }, signal);
		const count = state.names.size;
		for (const name of keys) state.names.add(name);
		// A path without pagination returns all names every time.
		state.isComplete = keys.length !== limit || state.names.size === count;
		Object.assign(state, { last: keys.at(-1), info: { ...state.info, ...info } });
	}
	// Typing never waits for this: the filter applies to the names that have arrived.
	async function loadMissing() {
		if (state.isLoading) return;
		Object.assign(state, { isLoading: true, error: "" });
		try {
			while (!state.isComplete && (needsAll() || state.names.size < state.shown)) {
				await loadPage(needsAll() ? SCAN_NAMES : pageSize);
				redraw();
			}
		} catch (error) {
			state.error = error.message;
		}
		state.isLoading = false;
	}
	const update = (changes) => Object.assign(state, changes) && loadMissing();
	await loadPage(pageSize);
	await prepareRows(state, [...state.names].slice(0, pageSize));
	const NameCell = (name) =>
		h(
			target(name) ? "a" : "span",
			{ class: "entry mono", href: target(name) && link(target(name), query) },
			Icon(name.endsWith("/") ? "folder" : icon),
			state.labelOf(name),
		);
	return () => {
		if (!state.names.size) return empty();
		const isSmall = state.isComplete && state.names.size <= pageSize;
		return NameList(state, update, [
			{ title: "Name", cell: NameCell, sortBy: state.labelOf },
			...columns(state.info, isSmall),
		]);
	};
}

// One batch is in flight at a time, so typing in the filter does not load the rows of every prefix.
async function prepareRows(state, names) {
	const missing = names.filter((name) => !state.prepared.has(name));
	if (!state.prepare || state.isPreparing || state.error || !missing.length) return;
	state.isPreparing = true;
	try {
		await state.prepare(missing);
		for (const name of missing) state.prepared.add(name);
	} catch (error) {
		state.error = error.message;
	}
	state.isPreparing = false;
	redraw();
}

function NameList(state, update, columns) {
	const { order, selection, labelOf, isSelectable } = state;
	const filter = state.filter.toLowerCase();
	const matches = [...state.names].filter((name) => `${name}\n${labelOf(name)}`.toLowerCase().includes(filter));
	const rows = sortRows(matches, columns, order).slice(0, state.shown);
	if (order.column && !state.isComplete && !state.error) update({});
	prepareRows(state, rows);
	const selectable = isSelectable && rows.some(isSelectable) ? { selection, isSelectable, nameOf: labelOf } : {};
	const hasMore = matches.length > rows.length || (!state.isComplete && !filter);
	const count = filter ? pluralize(matches.length, "match", "matches") : pluralize(matches.length, "name");
	return h(
		"div",
		{ class: "stack tight" },
		h(
			"div",
			{ class: "title" },
			h("input", {
				class: "filter",
				type: "search",
				"aria-label": "Filter",
				placeholder: "Filter",
				value: state.filter,
				oninput: (event) => update({ filter: event.target.value, shown: state.pageSize }),
			}),
			selection.size && state.actions
				? h(
						"div",
						null,
						h("p", { class: "muted" }, `${selection.size} selected`),
						state.actions(selection, [...selection].map(labelOf)),
					)
				: h("p", { class: "muted" }, state.isComplete ? count : `${count} so far`),
		),
		state.error && Notice("danger", state.error),
		rows.length > 0 && Table({ label: "Names", columns, rows, key: (name) => name, order, ...selectable }),
		!rows.length &&
			state.isComplete &&
			Empty({ icon: "search", title: "No matches", text: "No name in this list contains the filter." }),
		hasMore &&
			h(
				"div",
				null,
				Button({ busy: state.isLoading, onclick: () => update({ shown: state.shown + state.pageSize }) }, "Show more"),
			),
	);
}

const hasWildcard = (path) => path.split("/").includes("+");

// Return a rule's path with each `+` replaced by the segment that `folder` has there.
function fillWildcards(path, folder) {
	const known = folder.split("/").slice(0, -1);
	return path
		.split("/")
		.map((segment, index) => (segment === "+" ? (known[index] ?? segment) : segment))
		.join("/");
}

/** Return the paths below `folders` that the token's policies name, as `{path, isPrefix}`. A deeper `+` stays in the path. */
export async function loadGrantedPaths(...folders) {
	const acl = await read("sys/internal/ui/resultant-acl", null, null, PREVIEW).catch(() => null); // the links are only a convenience
	const base = currentNamespace() && `${currentNamespace()}/`; // the paths start at the root namespace
	const rules = ["exact_paths", "glob_paths"].flatMap((kind) =>
		Object.entries(acl?.[kind] ?? {})
			.filter(([, rule]) => !rule.capabilities.includes("deny"))
			// Only a rule with a `+` keeps its final `*`, and is a glob without one too.
			.map(([path]) =>
				hasWildcard(path) ? [path.replace(/\*$/, ""), path.endsWith("*")] : [path, kind === "glob_paths"],
			),
	);
	return folders.flatMap((folder) =>
		rules.flatMap(([pattern, isPrefix]) => {
			const path = fillWildcards(pattern, base + folder);
			return path.startsWith(base + folder) ? { path: path.slice(base.length), isPrefix } : [];
		}),
	);
}

/** Draw the paths that the token can use although it may not list their parents. One with a `+` cannot be a link. */
export const GrantedPaths = (paths) =>
	paths.length > 0 &&
	Table({
		label: "Paths in your policies",
		rows: [...new Set(paths)].sort(),
		columns: [
			{
				title: "Paths in your policies",
				cell: (path) =>
					h(
						hasWildcard(path) ? "span" : "a",
						{ class: "entry mono", href: !hasWildcard(path) && link(path) },
						Icon(path.endsWith("/") ? "folder" : "file"),
						path,
					),
			},
		],
	});
