// The navigation: mounts, then the registered pages by group.

import { catalog } from "../catalog.js";
import { listPermitted } from "../pages/registry.js";
import { h } from "../render.js";
import { currentNamespace, link, navigate } from "../router.js";
import { session } from "../session.js";
import { Brand, Field, Icon, Options } from "./basics.js";

const MOUNTS_MAX = 12; // per group; the home page lists and filters all of them
const GROUPS = ["Secrets engines", "Auth methods", "Access", "Operations"];

function listEntries(group, path) {
	const mounts = catalog.mounts.filter((mount) =>
		!["system", "identity"].includes(mount.type) && group === GROUPS[Number(mount.isAuth)]);
	const shown = mounts.filter((mount, index) => index < MOUNTS_MAX || path.startsWith(mount.path));
	return [
		...shown.map((mount) => ({ ...mount, title: mount.path.replace(/^auth\/|\/$/g, "") })),
		...(shown.length < mounts.length ? [{ path: "", icon: "menu", title: `${mounts.length - shown.length} more` }] : []),
		...listPermitted().filter((page) => page.menu?.group === group).map((page) => ({ ...page.menu, path: page.path })),
	];
}

function NamespacePicker() {
	const value = currentNamespace();
	const paths = [...new Set([...catalog.namespaces, value])];
	const onchange = (event) => navigate("", { namespace: event.target.value });
	return paths.some(Boolean) && Field({ id: "namespace", label: "Namespace", tag: "select", value, onchange },
		Options(paths.map((path) => [path, path || "root"])));
}

export function Sidebar({ path, pageID, onclick }) {
	const Entry = (entry, isCurrent) => h("li", null,
		h("a", { href: link(entry.path), "aria-current": isCurrent ? "page" : null, onclick },
			Icon(entry.icon), h("span", null, entry.title)));
	const groups = GROUPS.map((group) => [group, listEntries(group, path)]).filter(([, entries]) => entries.length);
	const [current] = groups.flatMap(([, entries]) => entries)
		.filter((entry) => entry.path && (entry.path === "sys/" ? pageID === "tools" : `${path}/`.startsWith(entry.path)))
		.sort((a, b) => b.path.length - a.path.length);
	return h("nav", { class: "sidebar", id: "sidebar", "aria-label": "Main" },
		Brand(),
		NamespacePicker(),
		h("ul", null, Entry({ path: "", icon: "home", title: "Home" }, path === "")),
		groups.map(([group, entries]) => h("div", { key: group },
			h("p", { class: "caption" }, group),
			h("ul", { "aria-label": group }, entries.map((entry) => Entry(entry, entry === current))))),
		h("p", { class: "help version" }, session.seal?.cluster_name, h("br"), session.seal?.version));
}
