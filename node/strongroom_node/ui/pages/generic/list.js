// The page of one list: its items with their main fields, and the deletion of several at once.

import { loadCapabilities, PREVIEW, read, remove } from "../../api.js";
import { Button } from "../../components/basics.js";
import { createBatch } from "../../components/batch.js";
import { confirmAction } from "../../components/dialog.js";
import { openNameList } from "../../components/name_list.js";
import { Empty, Page } from "../../components/page.js";
import { Cell, findField } from "../../components/record.js";
import { announce } from "../../components/status.js";
import { formatCLI } from "../../copy_as.js";
import { formatLabel, pluralize } from "../../format.js";
import { fillTemplate } from "../../openapi.js";
import { NAME_KEYS, POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";
import {
	buildCrumbs,
	canCreate,
	canOpen,
	findCreator,
	formatItemPath,
	isAllowed,
	isOffered,
	listStarters,
} from "./common.js";
import { describeDeletion } from "./deletion_effects.js";
import { buildQuery, link } from "./routes.js";
import { formatItemName, formatListTitle, formatNoun, formatTitle } from "./titles.js";

const COLUMNS_MAX = 3;
const PAGE_ROWS = 50; // each row can cost one read

// Return the fields that the list reads from each item. It never reads a secret that the user did not ask for.
function selectFields(item) {
	if (item?.type !== "item" || item.declaredResponse.some((field) => field.isSecret)) return [];
	const isBrief = (field) =>
		(field.isCommon || field.required) && !field.isSecret && !field.syntax && field.type !== "object";
	const names =
		item.columns ?? item.fields.filter((field) => isBrief(field) && field.name !== "name").map(({ name }) => name);
	return names.slice(0, COLUMNS_MAX).map((name) => findField(item.responseFields, name) ?? { name });
}

function describeColumn(field, getData, isSortable) {
	const getValue = (name) => getData(name)?.[field.name];
	return {
		title: field.label ?? formatLabel(field.name),
		cell: (name) => getData(name) && Cell(field, getValue(name)),
		sortBy: isSortable && ((name) => (Array.isArray(getValue(name)) ? getValue(name).join() : getValue(name))),
	};
}

function describeColumns(item, rows, info, isSmall) {
	const fields = selectFields(item);
	if (fields.length) return fields.map((field) => describeColumn(field, (name) => rows.get(name)?.data, isSmall));
	const isDetail = ([key, value]) =>
		typeof value !== "object" && !NAME_KEYS.includes(key) && !/(^|_)(id|accessor)$/.test(key);
	return Object.entries(Object.values(info)[0] ?? {})
		.filter(isDetail)
		.slice(0, COLUMNS_MAX)
		.map(([name]) => describeColumn(findField(item?.responseFields ?? [], name) ?? { name }, (key) => info[key], true));
}

// Find out what the token may do with each of `names`, and read the values of their columns.
async function loadRows({ endpoint: { item }, values, signal }, rows, names) {
	const paths = names.map((name) => formatItemPath(item, values, name));
	const can = await loadCapabilities(paths);
	const hasFields = selectFields(item).length > 0;
	async function loadRow(name, index) {
		const path = paths[index];
		const isPrefix = name.endsWith("/");
		const isRead = hasFields && !isPrefix && isAllowed(can, item, path, "read");
		const data = isRead ? await read(path, null, signal, PREVIEW).catch(() => null) : null; // its page shows the error
		rows.set(name, {
			data: data && { ...data.connection_details, ...data },
			canOpen: isPrefix ? can(path, "list") : canOpen(can, item, path) || isAllowed(can, item, path, "delete"),
			canDelete: !isPrefix && item.canDelete && isAllowed(can, item, path, "delete") && isOffered(item, data),
		});
	}
	await Promise.all(names.map(loadRow));
}

async function deleteSelected({ endpoint, values, mount }, selection, names) {
	const total = selection.size;
	const count = pluralize(total, formatNoun(endpoint), "items");
	const batch = createBatch();
	const items = [...selection].map((name) => ({ name, path: formatItemPath(endpoint.item, values, name) }));
	async function run() {
		await batch.run(items, ({ name, path }) => remove(path).then(() => selection.delete(name)));
		announce(`Deleted ${count}.`);
	}
	const effect = describeDeletion(endpoint.item, mount);
	const text = `${names.join(", ")} will be deleted.${effect && total > 1 ? " For each:" : ""}${effect}`;
	await confirmAction({ title: `Delete ${count}?`, text, action: "Delete", name: "delete", run });
	await batch.settle();
	if (batch.done.size || batch.uncertain.size) reload();
}

function EmptyList({ endpoint, mount }, title, actions, createPath) {
	return Empty({
		icon: mount.icon,
		title: `No ${title.replace(/^[A-Z][a-z]+\b(?! [A-Z][a-z])/, (word) => word.toLowerCase())} yet`,
		text: describeUses(endpoint, mount),
		action: h("div", { class: "actions" }, actions),
		command: createPath && formatCLI({ cli: ["path-help", createPath.replace(/\{\w+\}/g, "example")] }),
	});
}

function describeUses(list, mount) {
	if (!list.item) return list.description;
	const grantsPolicies = mount.isAuth && list.item.fields.some(({ of }) => of === POLICIES.key);
	return grantsPolicies ? `Each ${formatNoun(list)} decides which policies a login gets.` : list.item.description;
}

export async function openList(page) {
	const { endpoint, endpoints, values, mount, signal } = page;
	const { item } = endpoint;
	const path = fillTemplate(endpoint.template, values);
	const creator = findCreator(endpoint, endpoints);
	const createPath = creator && fillTemplate(creator.template, values);
	const starters = creator ? [] : listStarters(endpoint, endpoints);
	const can = await loadCapabilities([createPath, ...starters.map(({ template }) => template)].filter(Boolean));
	const title = formatListTitle(
		endpoint,
		endpoint.parameters.length ? endpoint.template.replace(/[^}]+$/, "") : mount.path,
	);
	const Actions = (kind) => [
		canCreate(can, creator, createPath) &&
			Button({ kind, icon: "plus", href: link(createPath) }, `Create ${formatNoun(endpoint)}`),
		!kind &&
			starters
				.filter((other) => canOpen(can, other, other.template))
				.map((other) => Button({ href: link(other.template) }, formatTitle(other, mount.path))),
	];
	const rows = new Map();
	const names = await openNameList({
		path,
		signal,
		icon: "file",
		query: buildQuery(),
		pageSize: PAGE_ROWS,
		columns: (info, isSmall) => describeColumns(item, rows, info, isSmall),
		nameOf: (name, info) => (item ? formatItemName(endpoint, name, info) : name),
		prepare: item && ((missing) => loadRows(page, rows, missing)),
		target: (name) => (rows.get(name)?.canOpen ? formatItemPath(item, values, name) : null),
		isSelectable: (name) => Boolean(rows.get(name)?.canDelete),
		actions: (selection, labels) =>
			Button(
				{ kind: "danger", icon: "trash", onclick: () => deleteSelected(page, selection, labels) },
				"Delete selected",
			),
		empty: () => EmptyList(page, title, Actions(""), createPath),
	});
	const requests = () => [{ label: "List", method: "LIST", path, sudo: endpoint.needsSudo }];
	const header = page.header ?? { title, crumbs: buildCrumbs({ ...page, path: `${path}/` }) };
	return () => Page({ ...header, requests, actions: [header.actions, Actions("primary")] }, names());
}
