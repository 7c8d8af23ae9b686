// The header that the handwritten pages of a secrets engine share: the mount, and its tabs.

import { loadCapabilities } from "../api.js";
import { link } from "../router.js";
import { describeMountHeader, listMountPaths } from "./mount_header.js";

/**
 * Return the `header` for `Page`, and `can` for `paths`. A tab is `[text, path in the mount, ...needs]`, and is shown if
 * the token has `needs`: a path in the mount and its capabilities.
 * @param {{mount: any, path: string}} page
 * @param {string[][]} tabs
 * @param {string[]} paths
 */
export async function loadEngineHeader({ mount, path }, tabs, paths = []) {
	const needed = tabs.flatMap(([, , needs]) => (needs ? mount.path + needs : []));
	const can = await loadCapabilities([...listMountPaths(mount), ...needed, ...paths]);
	const shown = tabs
		.filter(([, , needs, ...capabilities]) => !needs || can(mount.path + needs, ...capabilities))
		.map(([text, target]) => ({
			text,
			href: link(mount.path + target),
			isCurrent: target ? `${path}/`.startsWith(mount.path + target) : path.length <= mount.path.length,
		}));
	const all = { text: "All operations", href: link(mount.path, { view: "all" }) };
	return { can, header: { ...describeMountHeader(mount, can), tabs: [...shown, all] } };
}

/** Open the generated page of the route. A list is drawn below `header`, if there is one. */
export const openGenerated = async (page, header) => (await import("./generic/index.js")).default({ ...page, header });
