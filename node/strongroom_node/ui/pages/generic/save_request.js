// The requests that save an editor's changes and undo them, leaving every other stored field as it is.

import { isObject } from "../../diff.js";
import { formatField, isEmpty, parseField } from "../../field_values.js";
import { fillTemplate } from "../../openapi.js";
import { listSecrets } from "./common.js";
import { findEditor, flattenRecord, pickWritable } from "./record.js";

/** The fields whose stored credential shows in other fields of a read, by a function that tells whether it exists. */
const HAS_CREDENTIAL = {
	oidc_client_secret: (data) => data.oidc_client_id !== "",
	provider_config: (data) => data.provider_config?.provider === "gsuite", // a read omits its gsuite_service_account
};
/** The switches that the server never lets return from this value. */
const FINAL_VALUES = {
	allow_plaintext_backup: true,
	exportable: true,
	persist_app: true,
	resolve_aws_unique_ids: true,
};
const MASKED_PASSWORD = /:xxxxx@/; // in the connection_url of a database plugin

/**
 * Describe the edit of a record. `data` is its read response, or null if it is new or the token may not read it.
 * `unreadable` has the fields whose stored values a save removes unless the user enters them again.
 */
export function describeEdit({ endpoint, endpoints, values }, data, isNew) {
	const target = data ? findEditor(endpoint, endpoints) : endpoint;
	const fields = target.fields.filter(({ name }) => !endpoint.parameters.some((each) => each.name === name));
	const mayReplace = !isNew && target === endpoint && !endpoint.keepsOmittedFields;
	// No form shows a deprecated field. A setting repeats its value in the field that replaces it.
	const writable = mayReplace && !endpoint.isSetting ? [...fields, ...endpoint.deprecatedFields] : fields;
	const unreadable = mayReplace ? fields.filter((field) => !data || isUnreadable(endpoint, field, data)) : [];
	return {
		endpoint,
		values,
		target,
		isNew,
		fields,
		writable,
		mayReplace,
		unreadable,
		before: pickWritable(data, writable),
	};
}

function isUnreadable({ isSetting }, { name, isSecret }, data) {
	const isStored = HAS_CREDENTIAL[name]?.(data) ?? data[`${name}_set`];
	return isStored ?? (isSecret || !(isSetting || name in flattenRecord(data)));
}

/** Return whether `changes` have a new value for an unreadable field. */
export const isReentered = (name, changes) =>
	name in changes &&
	!(name === "provider_config" && HAS_CREDENTIAL[name](changes) && !changes[name].gsuite_service_account);

/** Return the request that saves `changes`, which may include the parameters of a new record's path. */
export function buildRequest({ endpoint, target, values, writable, before, mayReplace, isNew }, changes) {
	const filled = { ...changes, ...values };
	const changed = Object.fromEntries(
		Object.entries(changes).filter(([key]) => !endpoint.parameters.some(({ name }) => name === key)),
	);
	// Some paths reject an empty value, so it is sent only where its omission could select a default.
	const unchanged = (mayReplace && before ? writable : [])
		.filter((field) => field.name in before && (endpoint.isSetting || field.default || !isEmpty(before[field.name])))
		.map(({ name }) => [name, before[name]]);
	return {
		method: "POST",
		path: fillTemplate(target.template, filled),
		recordPath: fillTemplate(endpoint.template, filled),
		body: { ...Object.fromEntries(unchanged), ...changed },
		changed,
		secrets: Object.keys(changed).filter((name) => listSecrets(writable).includes(name) || name in HAS_CREDENTIAL),
		sudo: target.needsSudo,
		capabilities: [isNew && target.needsCreate ? "create" : "update"],
	};
}

/** Return the request that undoes a save of `changed`, after which a read showed `after`; null if none can undo it. */
export function buildUndoRequest(edit, changed, after) {
	const fields = edit.fields.filter(({ name }) => name in changed);
	if (!edit.before || !after || edit.unreadable.length) return null;
	if (!fields.every((field) => isRevertible(field, edit.before, changed[field.name], after))) return null;
	const previous = fields.map((field) => [
		field.name,
		edit.before[field.name] ?? parseField(field, formatField(field, undefined)),
	]);
	return buildRequest(edit, Object.fromEntries(previous));
}

// A previous value can be written back only if a read returns the field, and in the form in which it is written.
function isRevertible({ name, type, isDuration, of }, before, written, after) {
	if (!(name in before || name in after) || written === FINAL_VALUES[name]) return false;
	if (name in HAS_CREDENTIAL && HAS_CREDENTIAL[name](after)) return false;
	if (type !== "string" || isDuration || of) return true;
	return (
		!isObject(before[name]) &&
		!MASKED_PASSWORD.test(before[name]) &&
		String(after[name] ?? "").trim() === written.trim()
	);
}
