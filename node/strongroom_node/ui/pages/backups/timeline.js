// The times that a backup can recover, drawn from the oldest one until now.

import { formatTime } from "../../format.js";
import { h } from "../../render.js";

const describe = ({ from, to }) => (from === to ? formatTime(from) : `${formatTime(from)} to ${formatTime(to)}`);

/** Draw a bar for each period. With `isCurrent`, the last one lasts until now: nothing was written since its end. */
export function Timeline(periods, isCurrent) {
	const start = Math.min(...periods.map(({ from }) => Date.parse(from)));
	const end = Math.max(Date.now(), start + 1, ...periods.map(({ to }) => Date.parse(to)));
	const toPercent = (milliseconds) => `${(100 * milliseconds) / (end - start)}%`;
	const Bar = (period) => {
		const from = Date.parse(period.from);
		const to = isCurrent && period === periods.at(-1) ? end : Date.parse(period.to);
		return h("span", {
			title: describe(period),
			style: { "--start": toPercent(from - start), width: toPercent(to - from) },
		});
	};
	const label = `Recoverable: ${periods.map(describe).join("; ")}`;
	return [
		h("div", { class: "backups-timeline", role: "img", "aria-label": label }, periods.map(Bar)),
		h(
			"div",
			{ class: "backups-axis help" },
			h("span", null, formatTime(new Date(start).toISOString())),
			h("span", null, "now"),
		),
	];
}
