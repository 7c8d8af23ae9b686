// The name of a caller: the same on every page, and a link to the person or application.

import { loadCapabilities, PREVIEW, read } from "../../api.js";
import { h, redraw } from "../../render.js";
import { link } from "../../router.js";
import { ENTITY, formatName } from "./directory.js";

/** By entity ID; null while it loads, and if the token may not read the entity. */
const names = new Map();
let queue = [];
addEventListener("hashchange", () => names.clear());

async function loadQueued() {
	const ids = queue;
	queue = [];
	const can = await loadCapabilities(ids.map((id) => ENTITY + id));
	const load = async (id) => {
		const entity = await read(ENTITY + id, null, null, PREVIEW);
		if (entity) names.set(id, formatName(entity));
	};
	await Promise.allSettled(ids.filter((id) => can(ENTITY + id, "read")).map(load));
	redraw();
}

/**
 * Draw the name that the People page has for an entity. `recorded` is the name in the server's record, which is drawn
 * if there is no entity, or the token may not read it.
 * @param {string | undefined} id
 * @param {string | undefined} recorded
 */
export function Caller(id, recorded) {
	if (id && !names.has(id)) {
		names.set(id, null);
		if (queue.push(id) === 1) queueMicrotask(() => loadQueued().catch(() => {}));
	}
	return names.get(id) ? h("a", { href: link(ENTITY + id), title: recorded }, names.get(id)) : recorded;
}

/** Draw the author of a change to a secret, such as its `created_by`. */
export const Author = (author) => Caller(author?.entity_id, author?.actor);
