// The panels of the home page.

import { Icon } from "../../components/basics.js";
import { h } from "../../render.js";
import { link } from "../../router.js";

/** @import { Content } from "../../render.js" */

/** @param {{title: string, actions?: Content, isBusy?: boolean}} options */
export const Panel = ({ title, actions, isBusy }, ...content) =>
	h(
		"section",
		{ class: "card home-panel", key: title, "aria-busy": isBusy || null },
		h("div", { class: "title" }, h("h2", null, title), actions),
		content,
	);

export const Note = (/** @type {Content} */ text) => h("p", { class: "muted home-note" }, text);

/**
 * Draw links to paths, each with a `detail` at the right.
 * @param {{path: string, icon: string, detail?: Content}[]} entries
 */
export const Links = (entries) =>
	h(
		"ul",
		{ class: "home-links" },
		entries.map(({ path, icon, detail }) =>
			h(
				"li",
				{ key: path },
				h("a", { href: link(path) }, Icon(icon), h("code", null, path), detail && h("span", { class: "help" }, detail)),
			),
		),
	);
