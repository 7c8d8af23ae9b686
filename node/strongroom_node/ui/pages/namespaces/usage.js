// A namespace's state, and its usage against its limits.

import { list } from "../../api.js";
import { Badge, Muted } from "../../components/basics.js";
import { Bar } from "../../components/chart.js";
import { formatBytes } from "../../format.js";
import { currentNamespace } from "../../router.js";

export const NAMESPACES = "sys/namespaces/";
export const USAGE = "sys/usage/namespace/";
/** The titles of the usage fields. The limit of each is the field with `max_` before its name. */
export const RESOURCES = { bytes: "Storage", leases: "Leases", mounts: "Mounts", namespaces: "Namespaces" };
const WARNING_SHARE = 0.8;

/**
 * Return the full name of a namespace, from its path relative to the current one.
 * @param {string} path
 */
export const resolveNamespace = (path) => `${currentNamespace()}/${path}`.replace(/^\/|\/$/g, "");

/** @type {(usage: Record<string, number> | undefined, resource: string) => any} */
export function Usage(usage, resource) {
	if (!usage) return "–";
	const format = resource === "bytes" ? formatBytes : (count) => count.toLocaleString("en");
	const value = usage[resource];
	const max = usage[`max_${resource}`];
	if (!max) return format(value);
	const tone = value >= max ? "danger" : value >= WARNING_SHARE * max ? "warning" : undefined;
	const limit = Muted(` of ${format(max)}`);
	return Bar({ value, max, tone, text: [format(value), limit] });
}

/** @param {{tainted?: boolean, locked?: boolean}} namespace */
export const State = ({ tainted, locked }) =>
	tainted ? Badge("danger", "Being deleted") : locked && Badge("warning", "Locked");

/**
 * Return the usage and limits of a child namespace. Only the parent's listing has those of a locked one.
 * @type {(name: string, signal?: AbortSignal) => Promise<any>}
 */
export const loadUsage = async (name, signal) =>
	(await list(USAGE, { after: name.slice(0, -1) }, signal)).key_info[`${name}/`];
