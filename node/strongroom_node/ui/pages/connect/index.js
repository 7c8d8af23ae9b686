// The list of guided connections, and the page of each.

import { Icon } from "../../components/basics.js";
import { Page, Section } from "../../components/page.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { listPermitted } from "../registry.js";
import { BASE, CONNECTIONS } from "./connections.js";

const Card = ({ id, title, summary, icon }, query) =>
	h(
		"li",
		null,
		h(
			"a",
			{ class: "card", href: link(BASE + id, query) },
			h("span", { class: "tile" }, Icon(icon)),
			h("div", null, h("strong", null, title), h("p", { class: "help" }, summary)),
			Icon("next"),
		),
	);

/** Draw the guides that set up a mount of this type, if the token may use them. */
export function MountGuides({ path, type, isAuth }) {
	// Kubernetes and LDAP are also secrets engines, which have no guide.
	const guides = CONNECTIONS.filter(({ types }) => types[0] === type && (isAuth || type === "ssh"));
	if (!guides.length || !listPermitted().some(({ id }) => id === "connect")) return null;
	const mount = path.replace(/^auth\/|\/$/g, "");
	return Section(
		{ title: "Guided setup" },
		h(
			"ul",
			{ class: "cards" },
			guides.map((guide) => Card(guide, { mount })),
		),
	);
}

const Index = () =>
	Page(
		{
			title: "Connect",
			summary: "Each guide creates a role with only the access that it needs, and ends with a test.",
		},
		[...Map.groupBy(CONNECTIONS, ({ group }) => group)].map(([title, members]) =>
			Section(
				{ title },
				h(
					"ul",
					{ class: "cards" },
					members.map((connection) => Card(connection)),
				),
			),
		),
	);

export default async function open(page) {
	const connection = CONNECTIONS.find(({ id }) => page.path === BASE + id);
	return connection ? (await connection.load()).default(page, connection) : Index;
}
