// The search box in the top bar.

import { catalog } from "../catalog.js";
import { isAvailable } from "../pages/registry.js";
import { h } from "../render.js";
import { navigate } from "../router.js";
import { Icon, VERBATIM } from "./basics.js";

export const focusSearch = () => /** @type {HTMLInputElement} */ (document.getElementById("search")).select();

// A path within a mount opens directly, which also reaches a secret whose folders the token may not list.
function submitSearch(event) {
	const input = event.target.elements.search;
	const text = input.value.trim().replace(/^\//, "");
	if (!text) return;
	input.value = "";
	input.blur();
	const isPath = text.includes("/") && catalog.mounts.some((mount) => text.startsWith(mount.path));
	if (isPath || !isAvailable("search")) navigate(text);
	else navigate("sys/search", { text });
}

export const SearchBox = () =>
	h(
		"form",
		{ class: "search", role: "search", onsubmit: submitSearch },
		Icon("search"),
		h("input", {
			id: "search",
			"aria-label": "Search or go to a path",
			placeholder: "Search or go to a path",
			...VERBATIM,
			"aria-keyshortcuts": "/",
		}),
		h("kbd", { "aria-hidden": true }, "/"),
	);
