// The forms that connect an HSM or KMS, and that register one of its keys. The server tests both before it stores them.

import { loadCapabilities, read, send } from "../../api.js";
import { Button, Icon, Notice } from "../../components/basics.js";
import { createForm } from "../../components/form.js";
import { Page } from "../../components/page.js";
import { announce } from "../../components/status.js";
import { isEqual } from "../../diff.js";
import { createRebase } from "../../merge.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { requireUnchanged } from "../../undo.js";
import { CONFIGS, PROVIDERS } from "./providers.js";

// The transit provider has a field `name` of its own.
const NAME = { name: "record_name", label: "Name", type: "string", required: true, isParameter: true };

/** Throw if a record exists, because the write would replace it. A list tells, where a read would fail. */
async function requireNew(listPath, name) {
	if (!(await loadCapabilities([`${listPath}/`]))(`${listPath}/`, "list")) return;
	const isListed = async () => (await send({ method: "LIST", path: listPath }))?.data.keys.includes(name) || null;
	await requireUnchanged(isListed, null, name).catch((error) => {
		throw Object.assign(error, { field: NAME.name });
	});
}

/**
 * Open a form for the record `name` in `listPath`, or for a new one. `values` are sent unless the user changes them, and
 * `readValues` returns them as they are now.
 */
function openForm(page, { header, listPath, name = "", fields, values, readValues = null, findNext, notice = null }) {
	const secrets = fields.filter((field) => field.isSecret).map((field) => field.name);
	function buildRequest({ [NAME.name]: typed = name, ...changes }, current = values) {
		const body = Object.fromEntries(Object.entries({ ...current, ...changes }).filter(([, value]) => value !== ""));
		const path = `${listPath}/${typed.trim() || "NAME"}`;
		return {
			label: "Save",
			method: "POST",
			name: typed.trim(),
			path,
			body,
			secrets: secrets.filter((key) => key in body),
		};
	}
	const rebase = createRebase({ name, base: values, read: readValues, fields });
	async function submit(edited) {
		const { changes, current } = name ? await rebase(edited) : { changes: edited, current: values };
		const request = buildRequest(changes, current);
		if (request.name.includes("/")) throw Object.assign(new Error("A name cannot have a slash."), { field: NAME.name });
		if (!name) await requireNew(listPath, request.name);
		await send(request);
		announce(`Saved ${request.name}.`);
		navigate(findNext(request.name));
	}
	const form = createForm({ fields: name ? fields : [NAME, ...fields], values: name ? values : {}, submit });
	page.guard(form.isDirty);
	return () =>
		Page(
			{ ...header, requests: () => [buildRequest(form.readChanges())] },
			notice,
			form.view({ text: "Test and save" }, Button({ href: link(findNext(name)) }, "Cancel")),
		);
}

const ProviderCard = ([plugin, { title, summary }]) =>
	h(
		"li",
		null,
		h(
			"a",
			{ class: "card", href: link(`${CONFIGS}/`, { view: "create", plugin }) },
			h("span", { class: "tile" }, Icon({ pkcs11: "lock", transit: "swap" }[plugin] ?? "cloud")),
			h("div", null, h("strong", null, title), h("p", { class: "help" }, summary)),
		),
	);

/** Open the form of the configuration `name`, or of a new one. */
export async function openConfigForm(page, name = "") {
	const stored = name ? await read(`${CONFIGS}/${name}`, null, page.signal) : { plugin: page.query.plugin };
	if (!Object.hasOwn(PROVIDERS, stored.plugin))
		return () =>
			Page(
				{ title: "Connect an HSM or KMS" },
				h("ul", { class: "cards" }, Object.entries(PROVIDERS).map(ProviderCard)),
			);
	const { title, config } = PROVIDERS[stored.plugin];
	// A write replaces all values, so an omitted credential would be deleted.
	const listSecrets = (record) =>
		config.filter((field) => field.isSecret && field.name in record).map((field) => field.name);
	const storedSecrets = listSecrets(stored);
	const omitSecrets = (record) =>
		Object.fromEntries(Object.entries(record).filter(([key]) => !storedSecrets.includes(key)));
	async function readValues() {
		const current = await read(`${CONFIGS}/${name}`);
		if (current && (current.plugin !== stored.plugin || !isEqual(listSecrets(current), storedSecrets)))
			throw new Error(`${name} got other credentials in the meantime. Open this form again.`);
		return current && omitSecrets(current);
	}
	return openForm(page, {
		header: {
			title: name ? `Edit ${name}` : `Connect ${title}`,
			summary: "Use other credentials than the seal's: every key that they reach can be granted to a mount.",
			crumbs: [[`${CONFIGS}/`, `${CONFIGS}/`], [name]],
		},
		listPath: CONFIGS,
		name,
		fields: config.map((field) => (storedSecrets.includes(field.name) ? { ...field, required: true } : field)),
		values: omitSecrets(stored),
		readValues,
		findNext: (saved) => `${CONFIGS}/${saved}`,
		notice: name && Notice("info", "The change applies at once to every mount that uses one of these keys."),
	});
}

/** Open the form of a new key in the configuration `name`. */
export async function openKeyForm(page, name) {
	const path = `${CONFIGS}/${name}`;
	const { plugin } = await read(path, null, page.signal);
	return openForm(page, {
		header: {
			title: "Register a key",
			summary: `The key must already exist in ${name}. Mounts refer to it as ${name}:NAME.`,
			crumbs: [[`${CONFIGS}/`, `${CONFIGS}/`], [`${name}/`, path], ["keys/"]],
		},
		listPath: `${path}/keys`,
		fields: PROVIDERS[plugin].key,
		values: {},
		findNext: () => path,
	});
}
