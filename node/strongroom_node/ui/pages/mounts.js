// All secrets engines, or all auth methods, that the token can use.

import { loadCapabilities } from "../api.js";
import { catalog, refreshMounts } from "../catalog.js";
import { Badge, Button, Icon } from "../components/basics.js";
import { Empty, Page } from "../components/page.js";
import { Table } from "../components/table.js";
import { h } from "../render.js";
import { link } from "../router.js";
import { listPinnedMounts, togglePin } from "../shortlist.js";
import { formatMountPath, formatType } from "./mount_header.js";

const FILTER_FROM = 12;
export const ENGINES = {
	isAuth: false,
	title: "Secrets engines",
	action: "Enable engine",
	enablePath: "sys/mounts",
	samplePath: "sys/mounts/new",
	needs: ["update"],
};
export const AUTH_METHODS = {
	isAuth: true,
	title: "Auth methods",
	action: "Enable method",
	enablePath: "sys/auth",
	samplePath: "sys/auth/new",
	needs: ["update", "sudo"],
};
const LIST_MOUNTS = { label: "List mounts", method: "GET", path: "sys/internal/ui/mounts" };

/** Return the mounts of ENGINES or AUTH_METHODS, without those that have pages of their own. */
export const listMounts = ({ isAuth }) =>
	catalog.mounts.filter((mount) => mount.isAuth === isAuth && !["system", "identity"].includes(mount.type));

/** Draw the button that enables a mount, if `can`, which must know the `samplePath`, allows that. */
export const EnableButton = ({ action, enablePath, samplePath, needs }, can, /** @type {string} */ kind) =>
	can(samplePath, ...needs) && Button({ kind, icon: "plus", href: link(enablePath) }, action);

function PinButton({ path }) {
	const isPinned = listPinnedMounts().includes(path);
	return Button({
		kind: "quiet",
		icon: "pin",
		label: `Pin ${path} to the sidebar`,
		"aria-pressed": isPinned,
		onclick: () => togglePin(path),
	});
}

/** Return the page of any path in a mount whose removal or move has not finished. The server serves none of them. */
export function openTainted(mount) {
	const text =
		"Its removal or move is in progress or was interrupted, and it serves no requests. If that lasts, Home lists a problem with the remedy.";
	const action = Button({ icon: "settings", href: link(`${formatMountPath(mount)}/tune`) }, "Settings");
	return () =>
		Page({ title: mount.path }, Empty({ icon: "warning", title: "This mount is being removed", text, action }));
}

export default async function openMounts(page) {
	const kind = page.path === "sys/auth/" ? AUTH_METHODS : ENGINES;
	const { title, isAuth } = kind;
	const [can] = await Promise.all([loadCapabilities([kind.samplePath]), refreshMounts()]);
	const mounts = listMounts(kind);
	let filter = "";
	const matches = ({ path, type, description }) =>
		`${path} ${type} ${description}`.toLowerCase().includes(filter.toLowerCase());
	const columns = [
		{
			title: "Path",
			cell: ({ path, icon }) => h("a", { class: "entry", href: link(path) }, Icon(icon), h("code", null, path)),
		},
		{
			title: "Type",
			cell: (mount) => [Badge("", formatType(mount)), mount.tainted && Badge("danger", "Being removed")],
		},
		{ title: "Description", cell: (mount) => mount.description },
		!isAuth && { title: "Pin", class: "end", cell: PinButton },
	];
	return () =>
		Page(
			{ title, actions: EnableButton(kind, can, "primary"), requests: () => [LIST_MOUNTS] },
			mounts.length > FILTER_FROM &&
				h("input", {
					class: "filter",
					type: "search",
					"aria-label": "Filter mounts",
					placeholder: "Filter mounts",
					value: filter,
					oninput: (event) => (filter = event.target.value),
				}),
			mounts.some(matches)
				? Table({ label: title, columns, rows: mounts.filter(matches), key: (mount) => mount.path })
				: Empty({ icon: "search", title: filter ? "No mount matches the filter" : "Your token has access to none" }),
		);
}
