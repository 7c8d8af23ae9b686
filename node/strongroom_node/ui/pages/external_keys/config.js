// One HSM or KMS: its keys with their grants, and its settings.

import { list, loadCapabilities, read, remove } from "../../api.js";
import { Badge, Button, Muted } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Page, Section } from "../../components/page.js";
import { Value } from "../../components/record.js";
import { startScan } from "../../components/scan.js";
import { announce, copyText } from "../../components/status.js";
import { Properties, Table } from "../../components/table.js";
import { formatLabel } from "../../format.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { readPreview } from "../preview.js";
import { GrantButton, Grants, loadGrants } from "./grants.js";
import { CONFIGS, PROVIDERS } from "./providers.js";

const PAGE_KEYS = 25; // each costs three requests
const CONSEQUENCE = "Mounts that use it can no longer sign or decrypt. Nothing is deleted in the HSM or KMS.";

const listValues = (fields, data) =>
	fields
		.filter(({ name }) => name in data)
		.map((field) => ({ ...field, label: field.label ?? formatLabel(field.name), value: data[field.name] }));

async function loadKeys(configName, after, signal) {
	const base = `${CONFIGS}/${configName}/keys`;
	const { keys: names } = await list(base, { after, limit: PAGE_KEYS }, signal);
	const can = await loadCapabilities(names.flatMap((name) => [`${base}/${name}`, `${base}/${name}/grants/`]));
	async function loadKey(name) {
		const path = `${base}/${name}`;
		const key = { name, path, reference: `${configName}:${name}`, canDelete: can(path, "delete") };
		const data = (await readPreview(can, path, signal)) ?? {};
		return { ...key, data, ...(can(`${path}/grants/`, "list") && (await loadGrants(key, signal))) };
	}
	return { items: await Promise.all(names.map(loadKey)), next: names.length === PAGE_KEYS ? names.at(-1) : "" };
}

async function confirmDeletion({ name, path }, text, next) {
	const run = () => remove(path).then(() => announce(`Deleted ${name}.`));
	if (await confirmAction({ title: `Delete ${name}?`, text, action: "Delete", name, run })) navigate(next);
}

function Keys(keys, provider, configPath) {
	const Reference = ({ reference }) =>
		h(
			"div",
			{ class: "row" },
			h("code", null, reference),
			Button({
				kind: "quiet",
				icon: "copy",
				label: `Copy ${reference}`,
				onclick: () => copyText(reference, "the reference"),
			}),
		);
	const Location = ({ data }) =>
		listValues(provider.key, data).map(({ label, value }) => h("div", null, Muted(`${label} `), String(value)));
	function Actions(key) {
		const onclick = () => confirmDeletion(key, `The key's grants are deleted with it. ${CONSEQUENCE}`, configPath);
		const deletion = Button({ kind: "quiet", icon: "trash", label: `Delete ${key.name}`, onclick });
		return h("div", { class: "actions" }, GrantButton(key), key.canDelete && deletion);
	}
	const columns = [
		{ title: "Reference", cell: Reference },
		{ title: "Key", cell: Location },
		{ title: "Granted to", cell: (key) => key.grants && Grants(key) },
		{ title: "Actions", class: "end", cell: Actions },
	];
	return Table({ label: "Keys", rows: keys, key: ({ name }) => name, columns });
}

export async function openConfig({ signal }, name) {
	const path = `${CONFIGS}/${name}`;
	const [config, can] = await Promise.all([
		read(path, null, signal),
		loadCapabilities([path, `${path}/keys/`, `${path}/keys/{key}`]),
	]);
	const provider = PROVIDERS[config.plugin];
	const scan =
		can(`${path}/keys/`, "list") &&
		startScan({ signal, pageSize: PAGE_KEYS, step: (after) => loadKeys(name, after, signal) });
	if (scan) await scan.started;
	const onDelete = () =>
		confirmDeletion({ name, path }, `Its keys and grants are deleted with it. ${CONSEQUENCE}`, `${CONFIGS}/`);
	const header = {
		title: name,
		badge: Badge("", provider.title),
		crumbs: [[`${CONFIGS}/`, `${CONFIGS}/`], [name]],
		requests: () => [
			{ label: "Read", method: "GET", path },
			scan && { label: "List keys", method: "LIST", path: `${path}/keys` },
		],
		actions: [
			can(path, "delete") && Button({ kind: "danger", icon: "trash", onclick: onDelete }, "Delete"),
			can(`${path}/keys/{key}`, "update") &&
				Button({ kind: "primary", icon: "plus", href: link(`${path}/keys/`, { view: "create" }) }, "Register a key"),
		],
	};
	const NoKeys = () =>
		Empty({
			icon: "key",
			title: "No keys yet",
			text: "Create a key with the provider's own tools, then register it here.",
		});
	const edit = can(path, "update") && Button({ icon: "edit", href: link(path, { view: "edit" }) }, "Edit");
	const settings = listValues(provider.config, config).map(({ label, value, isSecret }) => [
		label,
		isSecret ? Muted("Stored, and never shown") : Value(label, value, {}),
	]);
	return () =>
		Page(
			header,
			scan &&
				Section(
					{ title: "Keys" },
					scan.view((keys) => Keys(keys, provider, path), NoKeys),
				),
			Section({ title: "Connection", actions: edit }, Properties(settings)),
		);
}
