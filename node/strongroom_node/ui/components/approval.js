// A request that a control group holds, as its requester and its approvers see it.

import { PREVIEW, send } from "../api.js";
import { h } from "../render.js";
import { Badge } from "./basics.js";

export const PENDING = "sys/control-group/pending";
export const REASON_CHARACTERS_MAX = 1024;

/**
 * Return the requests that the caller has sent or may approve.
 * @param {{signal?: AbortSignal, namespace?: string}} options
 */
export const listPending = async (options) =>
	(await send({ method: "GET", path: PENDING, ...PREVIEW, ...options })).data.requests;

/** Draw who must approve a request, and how many of them have. */
export const Factors = ({ factors }) =>
	h(
		"div",
		{ class: "row" },
		factors.map(({ name, group_names: groups, approvals, approved_by: count }) =>
			Badge(count >= approvals ? "ok" : "", `${count} of ${approvals} from ${groups.join(" or ") || name}`),
		),
	);
