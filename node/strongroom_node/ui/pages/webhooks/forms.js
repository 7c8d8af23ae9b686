// The forms of a webhook. Each resolves to `{name, secret}` after a change; only a new secret is ever returned.

import { list, read, write } from "../../api.js";
import { findMount, refreshMounts } from "../../catalog.js";
import { openDialog } from "../../components/dialog.js";
import { createDuration } from "../../components/duration.js";
import { JobForm, PATH_SEGMENT, SelectField, TextField } from "../../components/job_form.js";
import { createRebase, selectChanges } from "../../merge.js";
import { h } from "../../render.js";
import { requireUnchanged } from "../../undo.js";
import { buildFilter, parseFilter } from "./folder.js";

export const WEBHOOKS = "sys/events/webhooks/";
const DEFAULTS = { event_types: [], namespaces: [], filter: "", format: "standard", ca_cert: "" };
const FORMATS = { standard: "Standard Webhooks, signed JSON", text: "Text, for Slack, Mattermost or Google Chat" };

const splitList = (text) => text.split(/[\s,]+/).filter(Boolean);

const formatFolder = (folder) => (folder ? folder.mount + folder.name : "");

/** Return the folder that the user has entered, or null for none. */
async function parseFolder(text) {
	if (!text) return null;
	const path = text.replace(/^\//, "").replace(/\/?\*?$/, "/");
	await refreshMounts();
	const mount = findMount(path);
	if (mount?.type !== "kv") throw new Error(`${path} is in no key/value mount. Enter a folder such as secret/shop/.`);
	const folder = {
		mount: mount.path,
		isVersioned: mount.options?.version === "2",
		name: path.slice(mount.path.length),
	};
	// An API path would be saved, and then match no event.
	if (folder.isVersioned && /^(data|metadata)\//.test(folder.name))
		throw new Error("Enter the folder without data/ or metadata/. If it really has that name, use a filter instead.");
	return folder;
}

/** Return the entered event types, or all of the folder. Throws for one that the folder's filter would silence. */
function parseEventTypes(text, folder) {
	const patterns = splitList(text);
	if (!folder) return patterns;
	const prefix = folder.isVersioned ? "kv-v2/" : "kv-v1/";
	const canMatch = (pattern) => pattern.startsWith(prefix) || prefix.startsWith(pattern.split("*")[0]);
	const silenced = patterns.filter((pattern) => !canMatch(pattern)).join(", ");
	if (silenced)
		throw new Error(`With this folder, the webhook would get no ${silenced}. Enter only types of ${prefix}*, or none.`);
	return patterns.length ? patterns : [`${prefix}*`];
}

/** Edit `webhook`, or add one if that is null. */
export function editWebhook(webhook) {
	const config = webhook?.config ?? DEFAULTS;
	const stored = parseFilter(config.filter);
	const form = {
		...config,
		folder: formatFolder(stored.folder),
		filter: stored.rest,
		name: webhook?.name ?? "",
		url: "",
		event_types: config.event_types.join(", "),
		namespaces: config.namespaces.join(", "),
	};
	const rebase = createRebase({ name: form.name, base: config, read: () => read(WEBHOOKS + webhook.name) });
	async function submit(close) {
		const name = form.name.trim();
		const folder = form.folder === formatFolder(stored.folder) ? stored.folder : await parseFolder(form.folder.trim());
		const body = {
			...(form.url.trim() && { url: form.url.trim() }),
			event_types: parseEventTypes(form.event_types, folder),
			namespaces: splitList(form.namespaces),
			filter: buildFilter(folder, form.filter.trim()),
			format: form.format,
			ca_cert: form.ca_cert.trim(),
		};
		const isListed = async () => (await list(WEBHOOKS)).keys.includes(name) || null;
		if (!webhook) await requireUnchanged(isListed, null, `A webhook named ${name}`);
		const { data } = await write(WEBHOOKS + name, webhook ? (await rebase(selectChanges(config, body))).changes : body);
		// A chat system does not verify signatures, so its user need not save the secret.
		close({ name, secret: form.format === "standard" ? data?.secret : null });
	}
	return openDialog(webhook ? `Edit the webhook ${webhook.name}` : "Add a webhook", (close) =>
		JobForm(
			{ state: form, action: "Save webhook", submit: () => submit(close) },
			!webhook && TextField(form, "name", "Name", PATH_SEGMENT),
			TextField(form, "url", "URL", {
				type: "password",
				required: !webhook,
				placeholder: webhook ? "Unchanged" : "https://",
				help: "It may contain a credential, so it cannot be read again.",
			}),
			TextField(form, "folder", "Folder", {
				class: "mono",
				placeholder: "secret/shop/",
				help: "Optional. Send only what happens to the secrets below it, including deletions and moves.",
			}),
			TextField(form, "event_types", "Events", {
				required: !form.folder.trim(),
				placeholder: form.folder.trim() ? "All of this folder" : "control-group/*, kv-v2/*",
				help: "Event types; * matches any characters. The receiver gets names, never values, whatever the policies say.",
			}),
			SelectField(form, "format", "Format", Object.entries(FORMATS)),
			h(
				"details",
				null,
				h("summary", null, "Namespaces, filter and CAs"),
				h(
					"div",
					{ class: "fields" },
					TextField(form, "namespaces", "Namespaces", { help: "Besides root; * selects all." }),
					TextField(form, "filter", "Filter", {
						class: "mono",
						help: "An expression, as for a subscription to events.",
					}),
					TextField(form, "ca_cert", "CA certificates", {
						tag: "textarea",
						class: "mono",
						help: "In PEM. They replace the system's.",
					}),
				),
			),
		),
	);
}

/** Generate a new signing secret. */
export function rotateSecret(name) {
	const form = {};
	const overlap = createDuration({
		id: "overlap",
		label: "Overlap",
		value: "24h",
		required: true,
		help: "For this long, the previous secret also signs, so that the receiver can switch. Enter 0 after a leak.",
	});
	async function submit(close) {
		const { data } = await write(`${WEBHOOKS}${name}/rotate-secret`, { overlap: overlap.value });
		close({ name, secret: data.secret });
	}
	return openDialog(`Rotate the secret of ${name}`, (close) =>
		JobForm({ state: form, action: "Rotate", submit: () => submit(close) }, overlap.view()),
	);
}
