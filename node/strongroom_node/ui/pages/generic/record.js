// The page of an item, of settings, or of a view: its values, and what can be done with it.

import { loadCapabilities, read, remove, write } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Page, Section } from "../../components/page.js";
import { Record } from "../../components/record.js";
import { announce } from "../../components/status.js";
import { isObject } from "../../diff.js";
import { isEmpty } from "../../field_values.js";
import { fillTemplate, listRelated } from "../../openapi.js";
import { h } from "../../render.js";
import { offerRevert } from "../../undo.js";
import { buildCrumbs, canOpen, EndpointLinks, formatTarget, isAllowed, isOffered, listSecrets } from "./common.js";
import { describeDeletion, describeEndedAccess } from "./deletion_effects.js";
import { link, navigate } from "./routes.js";
import { formatItemName, formatListTitle, formatNoun, formatTitle } from "./titles.js";

const SHORTCUTS_MAX = 6;

/** Return the endpoint that changes an existing record: the record's own, or its `config`, as for a transit key. */
export const findEditor = (endpoint, endpoints) =>
	endpoints.find((each) => each.type === "action" && each.template === `${endpoint.template}/config`) ?? endpoint;

/** Return a response under the names of a write. Connections, sync destinations and MFA methods group or rename fields. */
export function flattenRecord(data) {
	const options = data?.connection_details && data.options;
	const renamed = { granularity: options?.granularity_level, method_name: data?.name, push_info: data?.pushinfo };
	const present = Object.entries(renamed).filter(([, value]) => value !== undefined);
	return { ...Object.fromEntries(present), ...options, ...data?.connection_details, ...data };
}

/** Return the values of `data` that can be written back. */
export function pickWritable(data, fields) {
	const flat = flattenRecord(data);
	const present = fields.filter(({ name, isSecret }) => !isSecret && flat[name] != null);
	// A field that is written as JSON text is read as an object.
	const format = ({ name, type, syntax }) =>
		type === "string" && syntax === "json" && isObject(flat[name]) ? JSON.stringify(flat[name]) : flat[name];
	return data && Object.fromEntries(present.map((field) => [field.name, format(field)]));
}

/** Read a record. Some engines report missing settings as an error instead of a 404. */
export const readRecord = (endpoint, path) =>
	read(path).catch((error) => {
		if (endpoint.type === "settings" && error.status === 400) return null;
		throw error;
	});

function describeRelated({ endpoint, endpoints, values, mount }) {
	if (endpoint.type !== "item") return [];
	const name = values[endpoint.parameters.at(-1).name];
	return listRelated(endpoint, endpoints).flatMap(({ endpoint: other, parameter, isBelow }) => {
		const path = fillTemplate(other.template, isBelow ? values : { [parameter]: name });
		const title = formatTitle(other, isBelow ? endpoint.template : mount.path);
		const entry = { endpoint: other, title, description: other.description, path, isBelow };
		if (!other.canList || other.type === "list") return entry;
		const listing = {
			...entry,
			endpoint: { ...other, type: "list", canRead: false, canWrite: false, canDelete: false },
			title: formatListTitle(other, endpoint.template),
			description: "",
		};
		return [entry, listing];
	});
}

// A view such as a connection check reports its outcome as an error.
async function loadRecord(endpoint, path) {
	try {
		return { data: await readRecord(endpoint, path), problem: "" };
	} catch (error) {
		if (endpoint.type !== "view" || error.status !== 400) throw error;
		return { data: {}, problem: error.message };
	}
}

export async function openRecord(page) {
	const { endpoint, endpoints, values, mount } = page;
	const path = fillTemplate(endpoint.template, values);
	const editor = findEditor(endpoint, endpoints);
	const editPath = fillTemplate(editor.template, values);
	const related = describeRelated(page).filter((entry) => entry.endpoint !== editor);
	const can = await loadCapabilities([
		path,
		editPath,
		...related.map((entry) => formatTarget(entry.endpoint, entry.path)),
	]);
	const usable = related.filter((entry) => canOpen(can, entry.endpoint, entry.path));
	const canEdit = editor.canWrite && isAllowed(can, editor, editPath, "update");
	const mayDelete = endpoint.canDelete && isAllowed(can, endpoint, path, "delete");
	const isHidden = !isAllowed(can, endpoint, path, "read") && (canEdit || mayDelete || usable.length > 0);
	const { data, problem } = isHidden ? { data: {}, problem: "" } : await loadRecord(endpoint, path);
	const canDelete = mayDelete && isOffered(endpoint, isHidden ? null : data);
	const links = usable
		.filter((entry) => isOffered(entry.endpoint, isHidden ? null : data))
		.map((entry) => ({ ...entry, path: formatTarget(entry.endpoint, entry.path) }));
	// What the item is used for goes above its values, and its maintenance below them.
	const ready = links.filter((entry) => !entry.path.includes("{"));
	const shortcuts = (ready.some(({ isBelow }) => !isBelow) ? ready.filter(({ isBelow }) => !isBelow) : ready).slice(
		0,
		SHORTCUTS_MAX,
	);
	const others = links.filter((entry) => !shortcuts.includes(entry));
	const canCreate = endpoint.canWrite && isAllowed(can, endpoint, path, endpoint.needsCreate ? "create" : "update");
	const isItem = endpoint.type === "item";
	const name = isItem ? values[endpoint.parameters.at(-1).name] : formatTitle(endpoint, mount.path);
	const Edit = (text) => Button({ kind: "primary", icon: "edit", href: link(path, true) }, text);
	const actions = data && [
		canDelete &&
			Button(
				{
					kind: "danger",
					icon: "trash",
					onclick: () => confirmDeletion(page, { path, name: title, data, canCreate, related }),
				},
				"Delete",
			),
		canEdit && Edit("Edit"),
	];
	const sudo = endpoint.needsSudo;
	const requests = () => [
		{ label: "Read", method: "GET", path, sudo },
		endpoint.canDelete && { label: "Delete", method: "DELETE", path, sudo },
	];
	const title = isItem ? formatItemName(endpoint.list, name, data) : name;
	return () =>
		Page(
			{ title, summary: isItem ? null : endpoint.description, crumbs: buildCrumbs(page), actions, requests },
			data &&
				shortcuts.length > 0 &&
				h(
					"div",
					{ class: "actions" },
					shortcuts.map((entry) => Button({ href: link(entry.path), title: entry.description }, entry.title)),
				),
			problem && Notice("warning", problem),
			isHidden && Notice("info", "Your token may not read this path."),
			!isEmpty(data) && Record(data, [...endpoint.responseFields, ...editor.fields]),
			!data &&
				Empty({
					icon: mount.icon,
					title: isItem ? `No such ${formatNoun(endpoint.list)}` : "Not configured yet",
					action: canCreate && Edit(isItem ? "Create" : "Configure"),
				}),
			data && others.length > 0 && Section({ title: "More operations" }, EndpointLinks(others)),
		);
}

/** Return whether writing `data` back restores a record: it has no secret, generated value or dependent record. */
export function isRestorable(endpoint, data, related, mountPath) {
	const inputs = [
		...endpoint.fields,
		...endpoint.parameters,
		...endpoint.responseFields.filter((field) => field.deprecated),
	];
	return (
		endpoint.isSetting &&
		!describeEndedAccess(endpoint, mountPath) &&
		!isEmpty(data) &&
		!listSecrets(endpoint.responseFields).length &&
		!related.some(({ isBelow }) => isBelow) &&
		!(endpoint.template.endsWith("/static-roles/{name}") || data.persist_app) && // these own an external credential
		Object.entries(data).every(
			([key, value]) => key === "name" || !value || isEmpty(value) || inputs.some(({ name }) => name === key),
		)
	);
}

async function confirmDeletion({ endpoint, values, mount }, { path, name, data, canCreate, related }) {
	const parent = endpoint.list ? `${fillTemplate(endpoint.list.template, values)}/` : mount.path;
	const effect = describeDeletion(endpoint, mount);
	const isReversible = canCreate && isRestorable(endpoint, data, related, mount.path);
	async function run() {
		if (!isReversible) return remove(path).then(() => announce(`Deleted ${name}.`));
		const readValues = async () => pickWritable(await readRecord(endpoint, path), endpoint.fields);
		const before = await readValues();
		await remove(path);
		await offerRevert({
			name,
			path,
			text: `Deleted ${name}.`,
			effect: "Undo creates it again with the same settings.",
			read: readValues,
			revert: () => write(path, before),
			afterUndo: () => navigate(path),
		});
	}
	const text = isReversible
		? `${path} will be deleted.${effect} You can undo this afterwards.`
		: `${path} will be deleted.${effect}`;
	const typed = isReversible ? null : path.split("/").at(-1);
	if (await confirmAction({ title: `Delete ${name}?`, text, action: "Delete", name: typed, run })) navigate(parent);
}
