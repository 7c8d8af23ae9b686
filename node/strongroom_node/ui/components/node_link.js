// A link to the web UI of another node or site. The Content Security Policy lets a page call only its own origin.

import { h } from "../render.js";
import { formatRoute } from "../router.js";

/**
 * Draw a link that opens `path` at `address` in a new tab. Nodes report their own addresses, so one that is not an HTTP
 * URL stays text.
 * @param {{address: string, path: string, text?: string, kind?: string}} options
 */
export const NodeLink = ({ address, path, text = address, kind }) =>
	/^https?:\/\//.test(address)
		? h(
				"a",
				{
					href: `${address.replace(/\/$/, "")}/ui/${formatRoute(path)}`,
					target: "_blank",
					class: kind && `button ${kind}`,
				},
				text,
			)
		: text;
