// The mounts that the user pinned, and the items that this tab opened recently. Both are kept for each namespace.

import { currentNamespace } from "./router.js";
import { sessionEvents } from "./session.js";
import { preferences, tabState } from "./storage.js";

const RECENT_MAX = 30;

/** @type {{namespace: string, path: string}[]} */
let recent = tabState.load("recent") ?? [];
sessionEvents.addEventListener("logout", () => (recent = []));

/** @returns {string[]} */
export const listPinnedMounts = () => preferences.load(`pinned.${currentNamespace()}`) ?? [];

export function togglePin(path) {
	const pinned = listPinnedMounts();
	const changed = pinned.includes(path) ? pinned.filter((other) => other !== path) : [...pinned, path];
	preferences.save(`pinned.${currentNamespace()}`, changed.length ? changed : null);
}

/** Return the paths within mounts that were opened, the latest first. */
export const listRecentPaths = () =>
	recent.filter((item) => item.namespace === currentNamespace()).map((item) => item.path);

export function recordVisit(path) {
	const namespace = currentNamespace();
	const others = recent.filter((item) => item.namespace !== namespace || item.path !== path);
	recent = [{ namespace, path }, ...others].slice(0, RECENT_MAX);
	tabState.save("recent", recent);
}
