// The search box in the top bar: a combobox whose results arrive as the user types (see pages/search_sources.js).

import { catalog } from "../catalog.js";
import { pluralize } from "../format.js";
import { isAvailable } from "../pages/registry.js";
import { h, redraw } from "../render.js";
import { navigate } from "../router.js";
import { sessionEvents } from "../session.js";
import { Icon, VERBATIM } from "./basics.js";

const TYPING_DELAY_MS = 200;
const CHARACTERS_MIN = 2;
const CHARACTERS_MAX = 256; // the limit of sys/search

/** The open popup, or null. Closing it drops all results, so that none outlives its token or namespace. */
let popup = null;

const getInput = () => /** @type {HTMLInputElement} */ (document.getElementById("search"));
export const focusSearch = () => getInput().select();

function close() {
	clearTimeout(popup?.timer);
	popup?.controller.abort();
	popup = null;
}
addEventListener("hashchange", close);
sessionEvents.addEventListener("change", close);

// A path within a mount opens directly, which also reaches a secret whose folders the token may not list.
function buildDefaultResult(text) {
	const isPath = text.includes("/") && catalog.mounts.some((mount) => text.startsWith(mount.path));
	return isPath || !isAvailable("search")
		? { name: `Go to ${text}`, path: text, icon: "next" }
		: { name: `All secrets that match “${text}”`, path: "sys/search", query: { text }, icon: "search" };
}

async function search(current) {
	const signal = AbortSignal.any([current.controller.signal, current.queryController.signal]);
	const { text } = current;
	current.sources ??= import("../pages/search_sources.js").then((module) =>
		module.createSources(current.controller.signal),
	);
	const sources = await current.sources.catch(() => []);
	// Each group replaces its previous results when it is ready, so that the list does not flicker.
	async function update({ title, find }, index) {
		const results = await find(text, signal).catch(() => null);
		if (signal.aborted) return;
		current.groups[index] = { title, results: results ?? [], hasFailed: !results };
		redraw();
	}
	await Promise.all(sources.map(update));
	if (!signal.aborted) current.isBusy = false;
	redraw();
}

const readText = () => getInput().value.trim().replace(/^\//, "");

function open() {
	const text = readText();
	if (text.length < CHARACTERS_MIN || text.length > CHARACTERS_MAX) return close();
	popup ??= { controller: new AbortController(), groups: [] };
	clearTimeout(popup.timer);
	popup.queryController?.abort();
	const timer = setTimeout(search, TYPING_DELAY_MS, popup);
	Object.assign(popup, { text, timer, queryController: new AbortController(), activeID: null, isBusy: true });
}

// An option's ID does not depend on other groups, so a late group does not move the selection.
function listGroups() {
	const groups = [...popup.groups, { title: "", results: [buildDefaultResult(popup.text)] }];
	return groups
		.map((group, number) => {
			const prefix = `search-${group?.title ? number : "default"}`;
			return {
				title: group?.title,
				options: (group?.results ?? []).map((result, index) => ({ ...result, id: `${prefix}-${index}` })),
			};
		})
		.filter(({ options }) => options.length);
}

const listOptions = () => (popup ? listGroups().flatMap(({ options }) => options) : []);
const findActiveOption = () => listOptions().find(({ id }) => id === popup.activeID);

function choose({ path, query }) {
	close();
	getInput().value = "";
	getInput().blur();
	navigate(path, query);
}

function handleKey(event) {
	if (event.isComposing) return;
	if (event.key === "Escape" && popup) return close();
	if (event.key !== "ArrowDown" && event.key !== "ArrowUp") return;
	event.preventDefault();
	if (!popup) return open();
	const options = listOptions();
	const index = options.findIndex(({ id }) => id === popup.activeID);
	const next = event.key === "ArrowDown" ? index + 1 : Math.max(index, 0) - 1;
	popup.activeID = options.at(next % options.length).id;
	document.getElementById(popup.activeID)?.scrollIntoView({ block: "nearest" });
}

const Option = (option) =>
	h(
		"div",
		{ id: option.id, role: "option", "aria-selected": option.id === popup.activeID, onclick: () => choose(option) },
		Icon(option.icon),
		h("span", null, option.name),
		option.detail && h("span", { class: "help" }, option.detail),
		option.id === "search-default-0" && !findActiveOption() && h("kbd", { "aria-hidden": true }, "Enter"),
	);

const Group = ({ title, options }) =>
	h(
		"div",
		{ key: title, role: "group", "aria-label": title || "More" },
		title && h("div", { class: "caption", "aria-hidden": true }, title),
		options.map(Option),
	);

function describeResults() {
	if (popup.isBusy) return "Searching…";
	const failed = popup.groups.filter((group) => group.hasFailed).map(({ title }) => title.toLowerCase());
	const count = pluralize(listOptions().length - 1, "result");
	return failed.length ? `${count}. The search of ${failed.join(", ")} failed.` : count;
}

const Popup = () =>
	h(
		"div",
		{ class: "picker-popup search-popup", "aria-busy": popup.isBusy, onmousedown: (event) => event.preventDefault() },
		h("div", { id: "search-results", role: "listbox", "aria-label": "Results", tabindex: -1 }, listGroups().map(Group)),
		h("p", { class: "help", "aria-live": "polite" }, describeResults()),
	);

export const SearchBox = () =>
	h(
		"form",
		{
			class: "search",
			role: "search",
			onsubmit: () => readText() && choose(findActiveOption() ?? buildDefaultResult(readText())),
		},
		Icon("search"),
		h("input", {
			...VERBATIM,
			id: "search",
			role: "combobox",
			placeholder: "Search or go to a path",
			"aria-label": "Search or go to a path",
			"aria-keyshortcuts": "/",
			"aria-autocomplete": "list",
			"aria-expanded": Boolean(popup),
			"aria-controls": popup && "search-results",
			"aria-activedescendant": findActiveOption()?.id,
			oninput: open,
			onclick: () => popup ?? open(),
			onblur: close,
			onkeydown: handleKey,
		}),
		h("kbd", { "aria-hidden": true }, "/"),
		popup && Popup(),
	);
