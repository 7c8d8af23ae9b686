// The home page: all mounts that the token can use.

import { loadCapabilities } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Badge, Button, Icon } from "../../components/basics.js";
import { Page, Section } from "../../components/page.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { formatType } from "../mount_header.js";

const FILTER_FROM = 12;

export default async function openHome() {
	const can = await loadCapabilities(["sys/mounts/new", "sys/auth/new"]);
	const mounts = catalog.mounts.filter((mount) => !["system", "identity"].includes(mount.type));
	let filter = "";
	const matches = ({ path, type, description }) =>
		`${path} ${type} ${description}`.toLowerCase().includes(filter.toLowerCase());
	const Cards = (isAuth) => {
		const shown = mounts.filter((mount) => mount.isAuth === isAuth && matches(mount));
		if (shown.length) return h("ul", { class: "cards" }, shown.map(MountCard));
		return h("p", { class: "muted" }, filter ? "No mount matches the filter." : "Your token has access to none.");
	};
	const requests = () => [{ label: "List mounts", method: "GET", path: "sys/internal/ui/mounts" }];
	return () =>
		Page(
			{ title: "Home", requests },
			mounts.length > FILTER_FROM &&
				h("input", {
					class: "filter",
					type: "search",
					"aria-label": "Filter mounts",
					placeholder: "Filter mounts",
					value: filter,
					oninput: (event) => (filter = event.target.value),
				}),
			Section(
				{
					title: "Secrets engines",
					actions:
						can("sys/mounts/new", "update") && Button({ icon: "plus", href: link("sys/mounts") }, "Enable engine"),
				},
				Cards(false),
			),
			Section(
				{
					title: "Auth methods",
					actions:
						can("sys/auth/new", "update", "sudo") && Button({ icon: "plus", href: link("sys/auth") }, "Enable method"),
				},
				Cards(true),
			),
		);
}

function MountCard({ path, type, description, options, icon }) {
	return h(
		"li",
		{ key: path },
		h(
			"a",
			{ class: "card", href: link(path) },
			h("span", { class: "tile" }, Icon(icon)),
			h("div", null, h("strong", { class: "mono" }, path), h("p", { class: "help" }, description)),
			Badge("", formatType({ type, options })),
		),
	);
}
