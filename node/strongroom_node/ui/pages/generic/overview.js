// A mount's overview, and the page of one list.

import { list, loadCapabilities } from "../../api.js";
import { Button, Icon } from "../../components/basics.js";
import { GrantedPaths, loadGrantedPaths, openNameList } from "../../components/name_list.js";
import { Empty, Page, Section } from "../../components/page.js";
import { Value } from "../../components/record.js";
import { formatCLI } from "../../copy_as.js";
import { formatLabel } from "../../format.js";
import { fillTemplate, listTopLevel, matchEndpoint } from "../../openapi.js";
import { h } from "../../render.js";
import { describeMountHeader, listMountPaths } from "../mount_header.js";
import { buildCrumbs, canOpen, EndpointLinks, formatNoun, formatTarget, formatTitle, isAllowed } from "./common.js";
import { buildQuery, link } from "./routes.js";

const PREVIEW_NAMES = 5;
const INFO_COLUMNS_MAX = 3;
const NAME_KEYS = ["name", "issuer_name", "key_name", "common_name"];

// The server assigns IDs, so such an item is created by a write to the list's path or its parent, or not at all.
function findCreator(endpoint, endpoints) {
	const { item, template } = endpoint;
	if (endpoint.canWrite && endpoint.type === "action") return endpoint;
	if (template.endsWith("/id")) return endpoints.find((each) => each.canWrite && `${each.template}/id` === template);
	return item?.canWrite && !/(_ref|^keyid)$/.test(item.parameters.at(-1).name) ? item : undefined;
}

const canCreate = (can, creator, path) =>
	creator && isAllowed(can, creator, path, creator.needsCreate ? "create" : "update");
const formatItemPath = (item, values, name) =>
	item && fillTemplate(item.template, { ...values, [item.parameters.at(-1).name]: name });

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
				? await list(endpoint.template, { limit: PREVIEW_NAMES + 1 }, signal).catch(() => null)
				: null;
			// Without a form of its own, a list is filled by the actions below it, such as `issuers/generate/root`.
			const starters = top.filter(
				(each) =>
					each.template.startsWith(`${endpoint.template}/`) && each.canWrite && canOpen(can, each, each.template),
			);
			return { endpoint, isListable, creator, names, starters };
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
	const others = top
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
					label: `List ${formatTitle(endpoint, mount.path)}`,
					method: "LIST",
					path: endpoint.template,
					sudo: endpoint.needsSudo,
				})));
	return () =>
		Page(
			{ ...describeMountHeader(mount, can), requests },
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

function ListCard({ endpoint, isListable, creator, names, starters }, mount) {
	const title = formatTitle(endpoint, mount.path);
	const target = link(`${endpoint.template}/`);
	const labelOf = (name) => NAME_KEYS.map((key) => names.key_info[name]?.[key]).find(Boolean) ?? name;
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
		h(
			"ul",
			null,
			names?.keys
				.slice(0, PREVIEW_NAMES)
				.map((name) =>
					h(
						"li",
						null,
						h(
							"a",
							{ class: "entry mono", href: link(formatItemPath(endpoint.item, {}, name)) },
							Icon("file"),
							h("span", null, labelOf(name)),
						),
					),
				),
		),
		names?.keys.length > PREVIEW_NAMES && h("a", { href: target }, "Show all"),
		names?.keys.length === 0 && [
			h("p", { class: "muted" }, "None yet."),
			starters.map((each) =>
				h("a", { class: "entry", href: link(each.template) }, Icon("plus"), formatTitle(each, endpoint.template)),
			),
		],
	);
}

export async function openList(page) {
	const { endpoint, endpoints, values, mount, signal } = page;
	const path = fillTemplate(endpoint.template, values);
	const creator = findCreator(endpoint, endpoints);
	const createPath = creator && fillTemplate(creator.template, values);
	const can = creator && (await loadCapabilities([createPath]));
	const noun = formatNoun(endpoint);
	const Create = (kind) =>
		canCreate(can, creator, createPath) && Button({ kind, icon: "plus", href: link(createPath) }, `Create ${noun}`);
	const columns = (info) =>
		Object.entries(Object.values(info)[0] ?? {})
			.filter(([, value]) => typeof value !== "object")
			.slice(0, INFO_COLUMNS_MAX)
			.map(([key]) => ({ title: formatLabel(key), cell: (name) => Value(key, info[name]?.[key], {}) }));
	const names = await openNameList({
		path,
		signal,
		columns,
		icon: "file",
		query: buildQuery(),
		target: (name) => formatItemPath(endpoint.item, values, name),
		empty: () =>
			Empty({
				icon: mount.icon,
				title: "Nothing here yet",
				text: endpoint.item?.description,
				action: Create(""),
				command: creator && formatCLI({ cli: ["path-help", createPath.replace(/\{\w+\}/g, "example")] }),
			}),
	});
	const requests = () => [{ label: "List", method: "LIST", path, sudo: endpoint.needsSudo }];
	const title = formatTitle(endpoint, mount.path);
	return () =>
		Page({ title, crumbs: buildCrumbs({ ...page, path: `${path}/` }), requests, actions: Create("primary") }, names());
}
