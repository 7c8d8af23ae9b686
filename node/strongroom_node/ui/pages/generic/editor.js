// The form that creates or changes an item or settings.

import { loadCapabilities, remove, send } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { createForm } from "../../components/form.js";
import { Page, Section } from "../../components/page.js";
import { Result } from "../../components/record.js";
import { createShownOnce } from "../../components/shown_once.js";
import { announce } from "../../components/status.js";
import { isEqual } from "../../diff.js";
import { formatField, isEmpty, parseField } from "../../field_values.js";
import { fillTemplate, matchEndpoint } from "../../openapi.js";
import { offerRevert, requireUnchanged } from "../../undo.js";
import { buildCrumbs, holdSecrets, isAllowed, listSecrets } from "./common.js";
import { findEditor, pickWritable, readRecord } from "./record.js";
import { link, navigate } from "./routes.js";
import { formatItemName, formatNoun, formatTitle } from "./titles.js";

export async function openEditor(page) {
	const { endpoint, endpoints, values, mount } = page;
	const open = endpoint.parameters.filter(({ name }) => !values[name]);
	const path = fillTemplate(endpoint.template, values);
	const isReadable = !open.length && isAllowed(await loadCapabilities([path]), endpoint, path, "read");
	const data = isReadable ? await readRecord(endpoint, path) : null;
	const target = data ? findEditor(endpoint, endpoints) : endpoint;
	const edit = {
		...page,
		target,
		before: pickWritable(data, target.fields),
		isNew: open.length > 0 || (isReadable && !data),
	};
	const once = createShownOnce(page);
	let result = null;
	async function submit(changes) {
		const request = buildRequest(edit, changes);
		if (matchEndpoint(endpoints, request.recordPath)?.endpoint !== endpoint) {
			throw Object.assign(new Error("This name would address another path."), { field: open.at(-1)?.name });
		}
		const response = await save(edit, request);
		// Some secrets are returned only once, such as the seed of a TOTP key.
		const hasNews = Object.keys(response.data ?? {}).some((key) => !(key in (response.stored ?? {})));
		if (hasNews) holdSecrets(once, target, response);
		if (hasNews) result = { response, path: request.recordPath };
		else if (!page.signal.aborted) navigate(request.recordPath);
	}
	const fields = [
		...open.map((field) => ({ ...field, of: null })),
		...target.fields.filter(({ name }) => !endpoint.parameters.some((each) => each.name === name)),
	];
	const form = createForm({ fields, values: edit.before ?? {}, submit, topics: target.topics });
	page.guard(form.isDirty);
	const noun = endpoint.list ? formatNoun(endpoint.list) : formatTitle(endpoint, mount.path);
	const title = !endpoint.list
		? noun
		: edit.isNew
			? `Create ${noun}`
			: `Edit ${formatItemName(endpoint.list, Object.values(values).at(-1), data)}`;
	const back = open.length ? `${fillTemplate(endpoint.list.template, values)}/` : path;
	const requests = () => [{ label: "Save", ...buildRequest(edit, form.readChanges()) }];
	return () =>
		Page(
			{ title, crumbs: buildCrumbs(page), requests },
			!edit.isNew &&
				!isReadable &&
				Notice("warning", "Your token may not read the current values. Saving may reset those that you leave empty."),
			result
				? Section(
						{ title: "Saved", actions: Button({ kind: "primary", href: link(result.path) }, "Continue") },
						once.view(),
						Result(result.response, target.responseFields),
					)
				: form.view({ text: edit.isNew && endpoint.list ? "Create" : "Save" }, Button({ href: link(back) }, "Cancel")),
		);
}

function buildRequest({ endpoint, target, values, before, isNew }, changes) {
	const filled = { ...changes, ...values };
	const changed = Object.fromEntries(
		Object.entries(changes).filter(([key]) => !endpoint.parameters.some(({ name }) => name === key)),
	);
	// Some paths replace the whole record, so the unchanged values are sent too.
	const unchanged = Object.entries(target === endpoint ? (before ?? {}) : {}).filter(
		([, value]) => endpoint.isSetting || !isEmpty(value),
	);
	return {
		method: "POST",
		path: fillTemplate(target.template, filled),
		recordPath: fillTemplate(endpoint.template, filled),
		body: { ...Object.fromEntries(unchanged), ...changed },
		changed,
		secrets: listSecrets(target.fields).filter((name) => name in changed),
		sudo: target.needsSudo,
		capabilities: [isNew && target.needsCreate ? "create" : "update"],
	};
}

async function save({ endpoint, target, before, isNew }, request) {
	const { recordPath: path, changed } = request;
	const name = path.split("/").at(-1);
	const can = await loadCapabilities([path]);
	const isReadable = isAllowed(can, endpoint, path, "read");
	const read = async () => pickWritable(await readRecord(endpoint, path), target.fields);
	if (isReadable && (before || isNew))
		await requireUnchanged(read, before, name).catch((error) => {
			throw Object.assign(error, { field: isNew && endpoint.parameters.at(-1)?.name });
		});
	const response = await send(request);
	const text = [`${isNew ? "Created" : "Saved"} ${name}.`, ...(response.warnings ?? [])].join(" ");
	if (isReadable && isNew && endpoint.isSetting && endpoint.canDelete && isAllowed(can, endpoint, path, "delete")) {
		const afterUndo = () => navigate(endpoint.list ? `${path.slice(0, path.lastIndexOf("/"))}/` : path);
		await offerRevert({ name, path, text, effect: "Undo deletes it.", read, revert: () => remove(path), afterUndo });
	} else if (before && !request.secrets.length) {
		await offerRevert({
			name,
			path,
			text,
			effect: "Undo restores the previous settings.",
			read,
			afterUndo: () => navigate(path),
			revert: () =>
				revert(
					request,
					target.fields.filter((field) => field.name in changed),
					before,
					read,
				),
		});
	} else {
		announce(text, response.warnings?.length ? "warning" : "ok");
	}
	return { ...response, stored: isReadable && response.data ? await readRecord(endpoint, path) : null };
}

async function revert(request, fields, before, read) {
	const previous = fields.map((field) => [
		field.name,
		before[field.name] ?? parseField(field, formatField(field, undefined)),
	]);
	await send({ ...request, body: { ...request.body, ...Object.fromEntries(previous) } });
	const restored = await read();
	const stuck = fields.find(({ name }) => name in before && !isEqual(restored[name], before[name]));
	if (stuck) throw new Error(`the server does not allow changing ${stuck.name} back.`);
}
