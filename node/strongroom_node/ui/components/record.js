// Show response data according to its declared fields. Undeclared text might be a secret, so it is masked.

import { isObject } from "../diff.js";
import { decodeBase64, isEmpty } from "../field_values.js";
import { formatDuration, formatLabel, formatTime, formatValue } from "../format.js";
import { findSource, POLICIES } from "../references.js";
import { h } from "../render.js";
import { Button, Notice } from "./basics.js";
import { CodeView } from "./code_editor.js";
import { download } from "./files.js";
import { Time } from "./page.js";
import { References } from "./picker.js";
import { SecretValue } from "./secret_value.js";
import { copyText } from "./status.js";
import { Properties } from "./table.js";

const TIMESTAMP = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;
const COPY_FROM_LENGTH = 20;
const COLLAPSE_FROM = 4;
const CELL_ITEMS_MAX = 3;

const hasText = (value) =>
	typeof value === "string"
		? value !== "" && !TIMESTAMP.test(value)
		: (isObject(value) || Array.isArray(value)) && Object.values(value).some(hasText);
const spell = (name) => name.replaceAll("_", " ");
const isPEM = (value) => typeof value === "string" && value.startsWith("-----BEGIN");

const DownloadButton = (name, text) =>
	Button({
		kind: "quiet",
		icon: "download",
		label: `Download ${spell(name)}`,
		onclick: () => download(`${name}.pem`, `${text.trim()}\n`),
	});

/** How a keystore starts in base64, by file extension: PKCS #12 with its version 3, and JKS with its magic number. */
const KEYSTORE_PREFIXES = { p12: /^MI.{4}IBAzCC/, jks: /^\/u3\+7Q/ };
const findKeystoreExtension = (text) => Object.keys(KEYSTORE_PREFIXES).find((key) => KEYSTORE_PREFIXES[key].test(text));

/** Draw a keystore in base64. It is masked, because its password hardly protects the private key. */
function Keystore(encoded) {
	const decode = () => Uint8Array.from(atob(encoded), (character) => character.charCodeAt(0));
	const onclick = () => download(`keystore.${findKeystoreExtension(encoded)}`, decode());
	return h(
		"div",
		{ class: "value" },
		SecretValue("keystore", encoded),
		Button({ kind: "quiet", icon: "download", label: "Download keystore", onclick }),
	);
}

/** Draw an exact time, followed by the relative one. */
export const Moment = (time) =>
	new Date(time).getTime() > 0
		? [formatTime(time), " ", h("span", { class: "muted" }, "(", Time(time), ")")]
		: h("span", { class: "muted" }, "Never");

function Text(name, text) {
	const lines = text.split("\n");
	const content = isPEM(text)
		? h("details", null, h("summary", { class: "mono" }, lines[0]), h("pre", null, text))
		: h("pre", null, text);
	return h(
		"div",
		{ class: "value" },
		content,
		isPEM(text) && DownloadButton(name, text),
		text.length >= COPY_FROM_LENGTH &&
			Button({ kind: "quiet", icon: "copy", label: `Copy ${spell(name)}`, onclick: () => copyText(text, spell(name)) }),
	);
}

const splitReferences = (field, value) =>
	Array.isArray(value)
		? value
		: field.type === "string" && field.of === POLICIES.key
			? value.split(/\s*,\s*/)
			: [value];

/** Return the declaration of a response's field. An input of the same name adds how to show it. */
export function findField(fields, name) {
	const [field, ...others] = fields.filter((candidate) => candidate.name === name);
	const input = others.findLast((other) => !other.isParameter);
	if (field?.isParameter) return { ...field, of: null };
	return (
		field && {
			...field,
			of: field.of ?? input?.of,
			label: field.label ?? input?.label,
			syntax: field.syntax ?? input?.syntax,
		}
	);
}

/** Draw a value in brief, for a list. */
export function Cell(field, value) {
	if (Array.isArray(value) && value.length > CELL_ITEMS_MAX)
		return h(
			"div",
			{ class: "row" },
			Cell(field, value.slice(0, CELL_ITEMS_MAX)),
			h("span", { class: "muted" }, `+${value.length - CELL_ITEMS_MAX}`),
		);
	if (isEmpty(value) || value === 0) return h("span", { class: "muted" }, "–");
	if (typeof value !== "string" || field.of || field.isSecret) return Value(field.name, value, field);
	return TIMESTAMP.test(value) ? Time(value) : value;
}

/** Draw one value. `field` is its declaration, if there is one. */
export function Value(name, value, field) {
	if (isEmpty(value)) return h("span", { class: "muted" }, "None");
	if (name === "certificate" && typeof value === "string" && findKeystoreExtension(value)) return Keystore(value);
	if (field ? field.isSecret : hasText(value)) {
		const text = field?.isBase64 && decodeBase64(value);
		return [
			h("div", { class: "value" }, SecretValue(spell(name), value, name), isPEM(value) && DownloadButton(name, value)),
			text &&
				h(
					"div",
					{ class: "value labelled" },
					h("span", { class: "help" }, "Decoded"),
					SecretValue(`decoded ${spell(name)}`, text),
				),
		];
	}
	if (field?.of && hasText(value)) return References(findSource(field.of), splitReferences(field, value));
	if (["sql", "hcl", "json"].includes(field?.syntax) && [value].flat().every((item) => typeof item === "string"))
		return CodeView([value].flat().join("\n"), field.syntax);
	if (typeof value === "boolean") return value ? "Yes" : "No";
	if (typeof value === "number" && field?.format === "seconds") return value ? formatDuration(value) : "0";
	if (typeof value === "number" && field?.format === "unix-time") return Moment(value * 1000);
	if (typeof value === "string") return TIMESTAMP.test(value) ? Moment(value) : Text(name, value);
	if (Array.isArray(value)) {
		if (value.every(isPEM)) return Text(name, value.map((item) => item.trim()).join("\n"));
		const isShort = value.every((item) => typeof item !== "object" && String(item).length < 50);
		if (isShort)
			return h(
				"div",
				{ class: "row" },
				value.map((item) => h("code", { class: "chip" }, item)),
			);
		return h(
			"div",
			{ class: "stack tight" },
			value.map((item) => Value(name, item, {})),
		);
	}
	if (!isObject(value)) return formatValue(value);
	return Properties(
		Object.entries(value).map(([key, item]) => [
			h("code", null, key),
			Value(key, item, { format: field?.additionalProperties?.format }),
		]),
	);
}

/** Draw all values of a response's `data`. Those that are not set are collapsed. */
export function Record(data, fields) {
	const order = (name) => fields.findIndex((field) => field.name === name) >>> 0;
	const rows = Object.entries(data)
		.map(([name, value]) => ({ name, value, field: findField(fields, name) }))
		.filter(({ field }) => !field?.deprecated && !field?.hasNoEffect)
		.sort((a, b) => order(a.name) - order(b.name));
	const unset = rows.filter(({ value, field }) => isEmpty(value) || (!value && !field?.default));
	const collapsed = unset.length >= COLLAPSE_FROM && unset.length < rows.length ? unset : [];
	const List = (shown) =>
		Properties(
			shown.map(({ name, value, field }) => [
				h("span", { title: field?.description }, field?.label ?? formatLabel(name)),
				Value(name, value, field),
			]),
		);
	return [
		List(rows.filter((row) => !collapsed.includes(row))),
		collapsed.length > 0 &&
			h("details", null, h("summary", null, `${collapsed.length} fields that are empty or off`), List(collapsed)),
	];
}

const ENVELOPE_FIELDS = [
	{ name: "client_token", isSecret: true },
	{ name: "token", isSecret: true },
	{ name: "lease_duration", format: "seconds" },
	...[
		"lease_id",
		"accessor",
		"policies",
		"token_policies",
		"identity_policies",
		"metadata",
		"entity_id",
		"token_type",
		"creation_path",
	].map((name) => ({ name })),
];

/** Return the secret values of a response by their labels, as `Result` shows them. */
export const listSecretValues = (body, fields) =>
	Object.entries({ ...body.data, ...body.auth, ...body.wrap_info })
		// A QR code is scanned, not copied.
		.filter(([name, value]) => name !== "barcode" && typeof value === "string" && value)
		.filter(([name]) => findField([...fields, ...ENVELOPE_FIELDS], name)?.isSecret)
		.map(([name, value]) => ({ label: formatLabel(`the ${name}`).slice(4), value }));

/** Draw a whole response: its data, lease and token. */
export function Result(body, fields) {
	const { lease_id, lease_duration, renewable } = body;
	const data = {
		...body.data,
		...body.auth,
		...body.wrap_info,
		...(lease_id && { lease_id, lease_duration, renewable }),
	};
	return isEmpty(data) ? Notice("ok", "The request succeeded.") : Record(data, [...fields, ...ENVELOPE_FIELDS]);
}
