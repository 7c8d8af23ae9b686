// The progress of a flow that has several steps.

import { h } from "../render.js";
import { Icon } from "./basics.js";

/**
 * Draw the titles of all steps. Those before the index `current` are complete.
 * @param {string[]} titles
 * @param {number} current
 */
export const Steps = (titles, current) =>
	h(
		"ol",
		{ class: "flow-steps", "aria-label": "Steps" },
		titles.map((title, index) =>
			h(
				"li",
				{ class: index < current && "ok", "aria-current": index === current && "step" },
				index < current ? Icon("ok") : h("span", { "aria-hidden": true }, index + 1),
				title,
			),
		),
	);
