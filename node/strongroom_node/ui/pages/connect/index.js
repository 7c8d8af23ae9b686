// What is connected, the list of guides, and the page of each.

import { refreshMounts } from "../../catalog.js";
import { Icon } from "../../components/basics.js";
import { Page, Section } from "../../components/page.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { openConnected } from "./connected.js";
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

const Index = (Connected) =>
	Page(
		{
			title: "Connect",
			summary: "Each guide creates a role with only the access that it needs, and ends with a test.",
		},
		Connected(),
		[...Map.groupBy(CONNECTIONS, ({ group }) => group)].map(([title, members]) =>
			Section({ title }, h("ul", { class: "cards" }, members.map(Card))),
		),
	);

export default async function open(page) {
	const connection = CONNECTIONS.find(({ id }) => page.path === BASE + id);
	if (connection) return (await connection.load()).default(page, connection);
	await refreshMounts();
	const Connected = await openConnected(page.signal);
	return () => Index(Connected);
}
