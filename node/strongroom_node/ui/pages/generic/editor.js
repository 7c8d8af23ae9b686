// The form that creates or changes an item or settings.

import { loadCapabilities, remove, send } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { createForm } from "../../components/form.js";
import { Page, Section } from "../../components/page.js";
import { Result } from "../../components/record.js";
import { createShownOnce } from "../../components/shown_once.js";
import { announce } from "../../components/status.js";
import { isEqual } from "../../diff.js";
import { formatLabel } from "../../format.js";
import { createRebase, retryIfChanged } from "../../merge.js";
import { fillTemplate, matchEndpoint } from "../../openapi.js";
import { offerRevert, requireUnchanged } from "../../undo.js";
import { confirmKeyChange } from "../transit/change_effects.js";
import { buildCrumbs, holdSecrets, isAllowed } from "./common.js";
import { pickWritable, readRecord } from "./record.js";
import { link, navigate } from "./routes.js";
import { buildRequest, buildUndoRequest, describeEdit, isReentered } from "./save_request.js";
import { formatItemName, formatNoun, formatTitle } from "./titles.js";

/** The name of the checkbox that accepts the loss of unreadable values. It is not sent. */
const CONSENT = "accept-loss";
const INVALID_NAME = "This name is not allowed here. Use letters and digits, and between them . - and _.";

export async function openEditor(page) {
	const { endpoint, endpoints, values, mount } = page;
	const open = endpoint.parameters.filter(({ name }) => !values[name]);
	const path = fillTemplate(endpoint.template, values);
	const isReadable = !open.length && isAllowed(await loadCapabilities([path]), endpoint, path, "read");
	const data = isReadable ? await readRecord(endpoint, path) : null;
	const edit = describeEdit(page, data, open.length > 0 || (isReadable && !data));
	const { target, unreadable } = edit;
	const once = createShownOnce(page);
	let result = null;
	const rebase = createEditRebase(page, edit, path);
	const submit = (values) => retryIfChanged(() => saveOntoCurrent(values));
	async function saveOntoCurrent({ [CONSENT]: hasConsent, ...edited }) {
		const { current, changes, basis } = await rebase(edited);
		requireReentered(current, changes, hasConsent ? unreadable : []);
		const request = buildRequest(current, changes);
		if (matchEndpoint(endpoints, request.recordPath)?.endpoint !== endpoint) {
			throw Object.assign(new Error("This name would address another path."), { field: open.at(-1)?.name });
		}
		if (!(await confirmKeyChange(mount, request, current.before))) throw new Error("Nothing was saved.");
		const response = await save(current, { ...request, basis });
		// Some secrets are returned only once, such as the seed of a TOTP key.
		const hasNews = Object.keys(response.data ?? {}).some((key) => !(key in (response.stored ?? {})));
		if (hasNews) holdSecrets(once, target, response);
		if (hasNews) result = { response, path: request.recordPath };
		else if (!page.signal.aborted) navigate(request.recordPath);
	}
	const fields = [...open.map((field) => ({ ...field, of: null })), ...listFormFields(edit)];
	const form = createForm({ fields, values: edit.before ?? {}, submit, topics: target.topics });
	page.guard(form.isDirty);
	const noun = endpoint.list ? formatNoun(endpoint.list) : formatTitle(endpoint, mount.path);
	const title = !endpoint.list
		? noun
		: edit.isNew
			? `Create ${noun}`
			: `Edit ${formatItemName(endpoint.list, Object.values(values).at(-1), data)}`;
	const back = open.length ? `${fillTemplate(endpoint.list.template, values)}/` : path;
	function requests() {
		const { [CONSENT]: _, ...changes } = form.readChanges();
		return [{ label: "Save", ...buildRequest(edit, changes) }];
	}
	return () =>
		Page(
			{ title, crumbs: buildCrumbs(page), requests },
			!result && unreadable.length > 0 && Notice("warning", describeLoss(edit)),
			result
				? Section(
						{ title: "Saved", actions: Button({ kind: "primary", href: link(result.path) }, "Continue") },
						once.view(),
						Result(result.response, target.responseFields),
					)
				: form.view({ text: edit.isNew && endpoint.list ? "Create" : "Save" }, Button({ href: link(back) }, "Cancel")),
		);
}

/** Return a function that describes the edit of the record as it is now, with the changes to write onto it, and their `basis`. */
function createEditRebase(page, edit, path) {
	let current = edit;
	let basis = edit.isNew && edit.target.hasETag ? null : undefined;
	if (!edit.before) return async (changes) => ({ current, changes, basis });
	async function read() {
		basis = await readRecord(edit.endpoint, path);
		current = describeEdit(page, basis, false);
		return current.before;
	}
	const rebase = createRebase({ name: path.split("/").at(-1), base: edit.before, read, fields: edit.fields });
	return (edited) => rebase(edited).then(({ changes }) => ({ current, changes, basis }));
}

const formatLabels = (fields) =>
	new Intl.ListFormat("en").format(fields.map(({ label, name }) => `“${label ?? formatLabel(name)}”`));

const describeLoss = ({ before, unreadable }) =>
	before
		? `Saving replaces the whole record, and ${formatLabels(unreadable)} cannot be read back. Enter what must stay.`
		: "Your token may not read the current values. Saving may reset those that you leave empty.";

function listFormFields({ fields, before, unreadable }) {
	if (!unreadable.length) return fields;
	const consent = {
		name: CONSENT,
		type: "boolean",
		isShown: true,
		label: "Save without the values that I have not entered again",
		description: "Their stored values may be lost, and that cannot be undone.",
	};
	return [
		...fields.map((field) => (before && unreadable.includes(field) ? { ...field, isShown: true } : field)),
		consent,
	];
}

/** Throw if a save would lose a stored value that the user has neither entered again nor `abandoned`. */
function requireReentered({ before, unreadable }, changes, abandoned) {
	const missing = unreadable.filter((field) => !abandoned.includes(field) && !isReentered(field.name, changes));
	if (!missing.length) return;
	const message = before
		? `Enter ${formatLabels(missing)} again, or confirm below that you save without ${missing.length > 1 ? "them" : "it"}.`
		: "Confirm that the values that you left empty may be reset.";
	throw Object.assign(new Error(message), { field: before ? missing[0].name : CONSENT });
}

async function save(edit, request) {
	const { endpoint, before, isNew } = edit;
	const { recordPath: path, changed } = request;
	const name = path.split("/").at(-1);
	const can = await loadCapabilities([path]);
	const isReadable = isAllowed(can, endpoint, path, "read");
	const read = async () => pickWritable(await readRecord(endpoint, path), edit.writable);
	const nameField = endpoint.parameters.findLast((parameter) => !edit.values[parameter.name])?.name;
	if (isReadable && isNew)
		await requireUnchanged(read, null, name).catch((error) => {
			throw Object.assign(error, { field: nameField });
		});
	const response = await send(request).catch((error) => {
		if (!nameField || error.message !== "unsupported path") throw error;
		throw Object.assign(new Error(INVALID_NAME), { field: nameField });
	});
	const text =
		endpoint.type === "settings" ? `Saved the settings at ${path}.` : `${isNew ? "Created" : "Saved"} ${name}.`;
	const expected = before ? await read().catch(() => null) : null; // the change itself has succeeded
	const undoRequest = buildUndoRequest(edit, changed, expected);
	if (isReadable && isNew && endpoint.isSetting && endpoint.canDelete && isAllowed(can, endpoint, path, "delete")) {
		const afterUndo = () => navigate(endpoint.list ? `${path.slice(0, path.lastIndexOf("/"))}/` : path);
		await offerRevert({ name, path, text, effect: "Undo deletes it.", read, revert: () => remove(path), afterUndo });
	} else if (undoRequest) {
		await offerRevert({
			name,
			path,
			text,
			effect: "Undo restores the previous settings.",
			read,
			expected,
			afterUndo: () => navigate(path),
			revert: () => revert(undoRequest, before, read),
		});
	} else {
		announce(text);
	}
	return { ...response, stored: isReadable && response.data ? await readRecord(endpoint, path) : null };
}

async function revert(request, before, read) {
	await send(request);
	const restored = await read();
	const stuck = Object.keys(request.changed).find((name) => name in before && !isEqual(restored[name], before[name]));
	if (stuck) throw new Error(`the server does not allow changing ${stuck} back.`);
}
