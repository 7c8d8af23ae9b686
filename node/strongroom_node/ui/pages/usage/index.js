// Usage: who sends the requests, which are denied, what grows, and which secrets are not read.

import { loadCapabilities } from "../../api.js";
import { openCallers } from "./callers.js";
import { openDenials } from "./denials.js";
import { BASE, REPORTS } from "./frame.js";
import { openGrowth } from "./growth.js";
import { openStale } from "./stale.js";

const OPENERS = { callers: openCallers, denials: openDenials, growth: openGrowth, stale: openStale };

export default async function openUsage(page) {
	const paths = [...Object.keys(REPORTS), "requests", "paths"].map((name) => BASE + name);
	const can = await loadCapabilities([...paths, "sys/explain"]);
	return OPENERS[page.path.slice(BASE.length)]({ ...page, can });
}
