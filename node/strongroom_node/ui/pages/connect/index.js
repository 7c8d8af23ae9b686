// The list of guided connections, and the page of each.

import { Icon } from "../../components/basics.js";
import { Page, Section } from "../../components/page.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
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
