// Links between generated pages. Under "All operations" (`?view=all`) they never lead to a handwritten page.

import * as router from "../../router.js";

/** Return the query that opens a generated page, or with `isEditing` its editor. */
export function buildQuery(isEditing = false) {
	if (router.currentRoute().query.view === "all") return { view: "all", edit: isEditing ? "true" : null };
	return { view: isEditing ? "edit" : null };
}

export const link = (path, isEditing = false) => router.link(path, buildQuery(isEditing));
export const navigate = (path) => router.navigate(path, buildQuery());
