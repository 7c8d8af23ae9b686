// The list of guided connections, and the page of each.

import { Icon, Notice } from "../../components/basics.js";
import { Page, Section } from "../../components/page.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { listPermitted } from "../registry.js";
import { BASE, CONNECTIONS } from "./connections.js";

const Card = ({ id, title, summary, icon }) =>
	h(
		"li",
		null,
		h(
			"a",
			{ class: "card", href: link(BASE + id) },
			h("span", { class: "tile" }, Icon(icon)),
			h("div", null, h("strong", null, title), h("p", { class: "help" }, summary)),
			Icon("next"),
		),
	);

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

const Index = () =>
	Page(
		{
			title: "Connect",
			summary: "Each guide creates a role with only the access that it needs, and ends with a test.",
		},
		[...Map.groupBy(CONNECTIONS, ({ group }) => group)].map(([title, members]) =>
			Section({ title }, h("ul", { class: "cards" }, members.map(Card))),
		),
	);

export default async function open(page) {
	const connection = CONNECTIONS.find(({ id }) => page.path === BASE + id);
	return connection ? (await connection.load()).default(page, connection) : Index;
}
