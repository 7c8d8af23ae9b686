// Tables. On a narrow screen each row becomes a block, and each cell shows its column's title.

import { h } from "../render.js";

/** @typedef {{column?: string, isDescending?: boolean}} Order */

const { compare } = new Intl.Collator("en", { numeric: true });

/** Only a longer word, such as an ID or a path, may be broken to make a table fit. */
const WORD_LENGTH_MAX = 24;
const LONG_WORD = new RegExp(`\\S{${WORD_LENGTH_MAX + 1}}`);

function hasLongWord(content) {
	if (typeof content === "string") return LONG_WORD.test(content);
	return (Array.isArray(content) ? content : (content?.children ?? [])).some(hasLongWord);
}

/** Let long words break after their separators, rather than within a name. */
function addBreaks(content) {
	if (!hasLongWord(content) || ["pre", "select", "svg", "textarea"].includes(content.tag)) return content;
	if (typeof content === "string")
		return content.split(/(?<=[/_.])(?=\w)/).flatMap((part, index) => (index ? [h("wbr"), part] : part));
	return Array.isArray(content) ? content.map(addBreaks) : { ...content, children: content.children.map(addBreaks) };
}

/**
 * Return `rows` in the `order` that the user chose. Rows without a value come last.
 * @param {any[]} rows
 * @param {any[]} columns
 * @param {Order} [order]
 */
export function sortRows(rows, columns, order) {
	const sortBy = columns.find((column) => column?.sortBy && column.title === order?.column)?.sortBy;
	if (!sortBy) return rows;
	const sign = order.isDescending ? -1 : 1;
	return rows
		.map((row) => ({ row, value: sortBy(row) }))
		.sort(({ value: a }, { value: b }) => {
			if (a == null || b == null) return Number(a == null) - Number(b == null);
			return sign * (typeof a === "string" ? compare(a, b) : a - b);
		})
		.map(({ row }) => row);
}

function Heading(column, order) {
	if (!order || !column.sortBy) return h("th", { scope: "col", class: column.class }, h("span", null, column.title));
	const isCurrent = order.column === column.title;
	const onclick = () => Object.assign(order, { column: column.title, isDescending: isCurrent && !order.isDescending });
	return h(
		"th",
		{
			scope: "col",
			class: column.class,
			"aria-sort": isCurrent ? (order.isDescending ? "descending" : "ascending") : null,
		},
		h("button", { type: "button", class: "sort", onclick }, column.title),
	);
}

function Checkbox(label, selection, keys) {
	const checked = keys.length > 0 && keys.every((key) => selection.has(key));
	function onchange() {
		for (const key of keys) checked ? selection.delete(key) : selection.add(key);
	}
	return h("input", { type: "checkbox", "aria-label": label, checked, onchange });
}

/**
 * Draw `rows`. A column is `{title, cell(row), class, sortBy(row)}`; the class `end` aligns right and hides the title, for
 * buttons, and `number` aligns right. `key(row)` identifies a row. The table changes two objects that the page keeps:
 * `order` when the user sorts by a column with `sortBy`, and `selection`, which has the keys of the checked rows.
 * `limit` applies after sorting.
 * @param {{label: string, columns: any[], rows: any[], key?: (row: any) => unknown, order?: Order, selection?: Set<any>, nameOf?: (row: any) => unknown, isSelectable?: (row: any) => boolean, limit?: number}} options
 */
export function Table({ label, columns, rows, key, order, selection, nameOf = key, isSelectable = () => true, limit }) {
	const shown = columns.filter(Boolean);
	const visible = sortRows(rows, shown, order).slice(0, limit);
	function Cell(row, column, index) {
		const content = column.cell(row);
		const classes = [column.class, hasLongWord(content) && "long"].filter(Boolean).join(" ") || null;
		return h(
			"td",
			{ class: classes, "data-title": index && column.class !== "end" ? column.title : null },
			addBreaks(content),
		);
	}
	return h(
		"table",
		{ "aria-label": label, class: selection && "selectable" },
		h(
			"thead",
			null,
			h(
				"tr",
				null,
				selection &&
					h("td", { class: "select" }, Checkbox("Select all", selection, visible.filter(isSelectable).map(key))),
				shown.map((column) => Heading(column, order)),
			),
		),
		h(
			"tbody",
			null,
			visible.map((row) =>
				h(
					"tr",
					{ key: key?.(row) },
					selection &&
						h("td", { class: "select" }, isSelectable(row) && Checkbox(`Select ${nameOf(row)}`, selection, [key(row)])),
					shown.map((column, index) => Cell(row, column, index)),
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
		pairs
			.filter(Boolean)
			.map(([name, value]) => h("div", null, h("dt", null, addBreaks(name)), h("dd", null, addBreaks(value)))),
	);
