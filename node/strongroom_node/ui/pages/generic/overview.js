// A mount's overview: its lists, its settings and its actions.

import { list, loadCapabilities, PREVIEW } from "../../api.js";
import { Button, Icon } from "../../components/basics.js";
import { GrantedPaths, loadGrantedPaths } from "../../components/name_list.js";
import { Empty, Page, Section } from "../../components/page.js";
import { listTopLevel, matchEndpoint } from "../../openapi.js";
import { h } from "../../render.js";
import { MountGuides } from "../connect/mount_guides.js";
import { describeMountHeader, listMountPaths } from "../mount_header.js";
import {
	canCreate,
	canOpen,
	EndpointLinks,
	findCreator,
	formatItemPath,
	formatTarget,
	isAllowed,
	isOffered,
	listStarters,
} from "./common.js";
import { link } from "./routes.js";
import { formatItemName, formatListTitle, formatTitle } from "./titles.js";

const PREVIEW_NAMES = 5;

export async function openOverview({ mount, endpoints, signal }) {
	const top = listTopLevel(endpoints);
	const lists = top.filter((each) => each.canList && !each.parameters.length);
	const creators = lists.map((each) => findCreator(each, endpoints));
	const can = await loadCapabilities([
		...listMountPaths(mount),
		...lists.map(({ template }) => `${template}/`),
		...[...top, ...creators].filter(Boolean).map(({ template }) => template),
	]);
	const previews = await Promise.all(
		lists.map(async (endpoint, index) => {
			const isListable = isAllowed(can, endpoint, `${endpoint.template}/`, "list");
			const creator = canCreate(can, creators[index], creators[index]?.template) && creators[index];
			const isPreviewed = isListable && endpoint.item; // a list without items, such as all accessors, can be large
			const names = isPreviewed
				? await list(endpoint.template, { limit: PREVIEW_NAMES + 1 }, signal, PREVIEW).catch(() => null)
				: null;
			const starters = creators[index]
				? []
				: listStarters(endpoint, endpoints).filter((other) => canOpen(can, other, other.template));
			const paths = names?.keys.map((name) => formatItemPath(endpoint.item, {}, name)).slice(0, PREVIEW_NAMES) ?? [];
			const canUse = await loadCapabilities(paths);
			const isLink = (path) => canOpen(canUse, endpoint.item, path);
			return { endpoint, isListable, creator, names, starters, isLink };
		}),
	);
	const granted = (await loadGrantedPaths(mount.path))
		.filter(({ path, isPrefix }) => !isPrefix && Object.keys(matchEndpoint(endpoints, path)?.values ?? {}).length)
		.filter(({ path }) => matchEndpoint(top, path) || mount.type !== "identity")
		.map(({ path }) => path);
	const cards = selectCards(previews);
	const describe = (endpoint) => ({
		...endpoint,
		title: formatTitle(endpoint, mount.path),
		path: formatTarget(endpoint, endpoint.template),
	});
	// An action on an item is on that item's page, which knows whether it suits the item.
	const isOnItemPage = ({ parameters }) =>
		previews.some(({ endpoint, names }) => names && parameters.some(({ of }) => of === endpoint.template));
	const others = top
		.filter((endpoint) => isOffered(endpoint, null) && !isOnItemPage(endpoint))
		.filter((each) => !cards.some(({ endpoint }) => endpoint === each) && canOpen(can, each, each.template))
		.map(describe);
	const isConfiguration = ({ type, template }) => type === "settings" || /\/config\/(?!rotate)/.test(template);
	const groups = [
		["Configuration", others.filter(isConfiguration)],
		["Operations", others.filter((each) => !isConfiguration(each))],
	];
	const requests =
		cards.some(({ isListable }) => isListable) &&
		(() =>
			cards
				.filter(({ isListable }) => isListable)
				.map(({ endpoint }) => ({
					label: `List ${formatListTitle(endpoint, mount.path)}`,
					method: "LIST",
					path: endpoint.template,
					sudo: endpoint.needsSudo,
				})));
	return () =>
		Page(
			{ ...describeMountHeader(mount, can), requests },
			MountGuides(mount),
			cards.length > 0 &&
				h(
					"div",
					{ class: "cards" },
					cards.map((card) => ListCard(card, mount)),
				),
			GrantedPaths(granted),
			groups.map(([title, entries]) => entries.length > 0 && Section({ title }, EndpointLinks(entries))),
			!cards.length &&
				!others.length &&
				!granted.length &&
				Empty({
					icon: "lock",
					title: "Nothing to show",
					text: "If your token may use a path in this mount, enter it in the search field.",
				}),
		);
}

// Choose the lists that are worth a card, with the main ones first.
function selectCards(previews) {
	const hasNames = (template) =>
		previews.some(({ endpoint }) => endpoint.template === template.replace(/\/id$/, "/name"));
	const rank = ({ endpoint, creator }) =>
		endpoint.template.replace(/\/(id|name)$/, "").split("/").length + (creator ? 0 : 0.5);
	return previews
		.filter(
			({ endpoint: { item, template }, creator, names, starters }) =>
				item &&
				(creator || names?.keys.length || (names && starters.length)) &&
				!(template.endsWith("/id") && hasNames(template)),
		)
		.sort((a, b) => rank(a) - rank(b));
}

function ListCard({ endpoint, isListable, creator, names, starters, isLink }, mount) {
	const title = formatListTitle(endpoint, mount.path);
	const target = link(`${endpoint.template}/`);
	function Entry(name) {
		const path = formatItemPath(endpoint.item, {}, name);
		const label = h("span", null, formatItemName(endpoint, name, names.key_info[name]));
		return h(
			"li",
			null,
			h(isLink(path) ? "a" : "span", { class: "entry mono", href: isLink(path) && link(path) }, Icon("file"), label),
		);
	}
	return h(
		"section",
		{ class: "card preview" },
		h(
			"div",
			{ class: "title" },
			h("h2", null, isListable ? h("a", { href: target }, title) : title),
			creator &&
				Button(
					{ kind: "quiet", icon: "plus", href: link(creator.template), "aria-label": `Create in ${title}` },
					"Create",
				),
		),
		h("ul", null, names?.keys.slice(0, PREVIEW_NAMES).map(Entry)),
		names?.keys.length > PREVIEW_NAMES && h("a", { href: target }, "Show all"),
		names?.keys.length === 0 && [
			h("p", { class: "muted" }, "None yet."),
			starters.map((each) =>
				h("a", { class: "entry", href: link(each.template) }, Icon("plus"), formatTitle(each, endpoint.template)),
			),
		],
	);
}
