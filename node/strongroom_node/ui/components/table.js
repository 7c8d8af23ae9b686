// Tables. On a narrow screen each row becomes a block, and each cell shows its column's title.

import { h } from "../render.js";

/**
 * Draw `rows`. A column is `{title, cell(row), class}`; the class `end` aligns right and hides the title, for buttons,
 * and `number` aligns right. `key(row)` identifies a row.
 * @param {{label: string, columns: any[], rows: any[], key?: (row: any) => unknown}} options
 */
export function Table({ label, columns, rows, key }) {
	const shown = columns.filter(Boolean);
	return h(
		"table",
		{ "aria-label": label },
		h(
			"thead",
			null,
			h(
				"tr",
				null,
				shown.map((column) => h("th", { scope: "col", class: column.class }, h("span", null, column.title))),
			),
		),
		h(
			"tbody",
			null,
			rows.map((row) =>
				h(
					"tr",
					{ key: key?.(row) },
					shown.map((column, index) =>
						h(
							"td",
							{ class: column.class, "data-title": index && column.class !== "end" ? column.title : null },
							column.cell(row),
						),
					),
				),
			),
		),
	);
}

/** Draw `[name, value]` pairs. */
export const Properties = (pairs) =>
	h(
		"dl",
		{ class: "properties" },
		pairs.filter(Boolean).map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, value))),
	);
