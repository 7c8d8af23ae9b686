// Draw the cluster: the leader in the centre, and a line to each standby that is labelled with its lag.

import { pluralize } from "../../format.js";
import { h } from "../../render.js";

const NAME_LINES_MAX = 5;
const LINE_PIXELS = 16;
const SYMBOLS = { "": "M-7 0h14", ok: "M-7 1l5 4 9-10", warning: "M0-8v9M0 7v.1", danger: "M-6-6l12 12M6-6l-12 12" };

export function formatLag({ lag_entries: entries, lag_seconds: seconds, isSilent }) {
	if (entries == null || isSilent) return "unknown";
	return entries ? `${pluralize(entries, "entry", "entries")}, ${seconds} s` : "in sync";
}

/** Split a node's name into lines, after a separator where possible. The table has a name that needs more lines. */
function wrapName(name, charactersMax) {
	const line = `.{1,${charactersMax}}$|.{1,${charactersMax - 1}}[-._: ]|.{${charactersMax}}`;
	const lines = name.match(new RegExp(line, "gsu")) ?? [];
	return lines.length > NAME_LINES_MAX ? [...lines.slice(0, NAME_LINES_MAX - 2), "…", lines.at(-1)] : lines;
}

export function Diagram({ nodes, isStale }) {
	const standbys = nodes.filter((node) => !node.active_node);
	const isRing = standbys.length > 2;
	const width = innerWidth < 960 ? 326 : 640;
	const names = new Map(nodes.map((node) => [node, wrapName(node.name, width < 640 ? 11 : 20)]));
	const extraHeight = LINE_PIXELS * (Math.max(1, ...[...names.values()].map((lines) => lines.length)) - 1);
	const radius = { x: width / 2 - 50, y: isRing ? 150 + 1.5 * extraHeight : 0 };
	/** @returns {[number, number]} */
	function locate(node) {
		const angle = Math.PI * (1 + (2 * standbys.indexOf(node) + Number(isRing)) / standbys.length);
		return node.active_node ? [0, 0] : [radius.x * Math.cos(angle), radius.y * Math.sin(angle)];
	}
	const classify = (node) => `${node.tone} ${node.isSilent ? "dashed" : ""}`;
	const Edge = (node, [x, y]) =>
		h(
			"g",
			{ key: node.id, class: isStale ? "dashed" : classify(node) },
			h("path", { class: "edge", d: `M0 0L${x} ${y}` }),
			!isStale &&
				h(
					"text",
					isRing ? { x, y: y - 28 } : { x: x / 2, y: -8 }, // in a ring, names cover the middle of an edge
					node.isSilent ? "offline" : width < 640 ? formatLag(node).replace(/.*, /, "") : formatLag(node),
				),
		);
	const Node = (node, [x, y]) =>
		h(
			"g",
			{
				key: node.id,
				style: { transform: `translate(${x}px, ${y}px)` },
				class: `node ${classify(node)} ${node.active_node && !isStale ? "leader" : ""}`,
			},
			h("circle", { r: node.active_node ? 26 : 20 }),
			node.status && h("path", { d: SYMBOLS[node.tone] }),
			h(
				"text",
				{ y: 44, class: "name" },
				names.get(node).map((line, index) => h("tspan", { x: 0, dy: index && LINE_PIXELS }, line)),
			),
			h("text", { y: 44 + LINE_PIXELS * names.get(node).length }, isStale ? "" : node.role),
		);
	const height = 2 * radius.y + 110 + extraHeight;
	return h(
		"svg",
		{
			class: "diagram",
			width,
			height,
			viewBox: `${-width / 2} ${-radius.y - 40} ${width} ${height}`,
			role: "img",
			"aria-label": "The nodes and their lag, which the table below also lists",
		},
		h(
			"g",
			null,
			standbys.map((node) => Edge(node, locate(node))),
		),
		h(
			"g",
			null,
			nodes.map((node) => Node(node, locate(node))),
		),
	);
}
