// The navigation: a few mounts, then the registered pages in fixed sections. It fits a window of 720 px.

import { catalog, findMount } from "../catalog.js";
import { listPermitted } from "../pages/registry.js";
import { h } from "../render.js";
import { link } from "../router.js";
import { listPinnedMounts } from "../shortlist.js";
import { Brand, Icon } from "./basics.js";

const MOUNTS_MAX = 4;
const SECTIONS = ["", "Secrets", "Access", "Operations", "Administration"];
const COLLAPSED_SECTION = "Administration";
let isExpanded = false;

/** Select the mounts to show: pinned, key/value, then any. Only the user's pins change them, so no link moves. */
function selectMounts() {
	const engines = catalog.mounts.filter((mount) => !mount.isAuth && !["system", "identity"].includes(mount.type));
	const preferred = listPinnedMounts().map(findMount);
	const rank = ({ type }) => (type === "kv" ? 0 : 1);
	const durable = engines.filter(({ type }) => type !== "cubbyhole"); // a logout erases the cubbyhole
	const selected = [...new Set([...preferred, ...durable.toSorted((a, b) => rank(a) - rank(b))])]
		.filter((mount) => engines.includes(mount))
		.slice(0, MOUNTS_MAX);
	return engines
		.filter((mount) => selected.includes(mount))
		.map((mount) => ({ ...mount, title: mount.path.slice(0, -1) }));
}

function listEntries(section) {
	const pages = listPermitted().filter((page) => page.menu?.group === section);
	return [
		...(section === "Secrets" ? selectMounts() : []),
		...pages.map((page) => ({ ...page.menu, id: page.id, path: page.path })),
	];
}

function findCurrentEntry(entries, path, pageID) {
	const mountEntry = entries.find((entry) => !entry.id && `${path}/`.startsWith(entry.path));
	const listID = findMount(path)?.isAuth ? "auth-methods" : "engines";
	const isInMount = !["account", "tokens"].includes(pageID) && !["system", undefined].includes(findMount(path)?.type);
	return (
		mountEntry ??
		entries.find((entry) => entry.id === pageID) ??
		entries.find((entry) => entry.id === listID && isInMount)
	);
}

/** Scroll the sidebar to an entry. `scrollIntoView` would also scroll the page. */
function revealEntry(label) {
	const sidebar = label.closest("nav");
	const { top, bottom } = label.getBoundingClientRect();
	const frame = sidebar.getBoundingClientRect();
	if (top < frame.top) sidebar.scrollTop = 0;
	else if (bottom > frame.bottom) sidebar.scrollTop = sidebar.scrollHeight;
}

export function Sidebar({ path, pageID, onclick }) {
	const sections = SECTIONS.map((title) => ({ title, entries: listEntries(title) })).filter(
		({ entries }) => entries.length,
	);
	const current = findCurrentEntry(
		sections.flatMap(({ entries }) => entries),
		path,
		pageID,
	);
	const Entry = (entry) =>
		h(
			"li",
			{ key: entry.path },
			h(
				"a",
				{ href: link(entry.path), "aria-current": entry === current ? "page" : null, onclick },
				Icon(entry.icon),
				h("span", entry === current ? { key: "current", oncreate: revealEntry } : null, entry.title),
			),
		);
	function Section({ title, entries }) {
		const list = h("ul", { "aria-label": title || null }, entries.map(Entry));
		if (title !== COLLAPSED_SECTION)
			return h("div", { key: title }, title && h("p", { class: "caption" }, title), list);
		return h(
			"details",
			{
				key: title,
				open: isExpanded || entries.includes(current),
				ontoggle: (event) => (isExpanded = event.target.open),
			},
			h("summary", { class: "caption" }, title),
			list,
		);
	}
	return h("nav", { class: "sidebar", id: "sidebar", "aria-label": "Main" }, Brand(), sections.map(Section));
}
