// The links from a mount's page to the guides that set it up.

import { Notice } from "../../components/basics.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { listPermitted } from "../registry.js";
import { BASE, CONNECTIONS } from "./connections.js";

/** Draw links to the guides that set up a mount of this type, if the token may use them. */
export function MountGuides({ path, type, isAuth }) {
	// Kubernetes and LDAP are also secrets engines, which have no guide.
	const guides = CONNECTIONS.filter(({ types }) => types[0] === type && (isAuth || type === "ssh"));
	if (!guides.length || !listPermitted().some(({ id }) => id === "connect")) return null;
	const mount = path.replace(/^auth\/|\/$/g, "");
	const links = guides.map(({ id, title }, index) => [
		index > 0 && " or ",
		h("a", { href: link(BASE + id, { mount }) }, title),
	]);
	return Notice("info", "To set up this mount, grant access and test it, follow the guide for ", links, ".");
}
