// The dialogs that approve, deny and withdraw a request.

import { loadCapabilities, OWN_WARNINGS, send } from "../../api.js";
import { Factors, REASON_CHARACTERS_MAX } from "../../components/approval.js";
import { Muted } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { TextField } from "../../components/job_form.js";
import { maskAll, SecretValue } from "../../components/secret_value.js";
import { announce } from "../../components/status.js";
import { Properties } from "../../components/table.js";
import { isObject } from "../../diff.js";
import { findObstacle, getAssertion, listOwnMethods } from "../../passkey.js";
import { h } from "../../render.js";
import { hasGeneratedName } from "../people/directory.js";

const BASE = "sys/control-group/";
const REDACTED = "<redacted>";

/** Send a request about a held one, which may have disappeared since it was listed. */
const post = (action, body, options = {}) =>
	send({ method: "POST", path: BASE + action, body, ...options }).catch((error) => {
		if (error.message === "invalid accessor")
			error.message = "This request has expired, was withdrawn, or has already run.";
		throw error;
	});

/** Name an approver or denier. */
export const formatParticipant = (participant) => participant.entity_display_name;

/** Name the requester. A token's creator chooses its display name, so that never replaces a proper name of an entity. */
export function formatRequester(request) {
	const { request_entity: entity, request_display_name: login, request_creators: creators = [] } = request;
	if (request.is_requester_unknown) return `${login} (unknown requester)`;
	const origin = creators.length
		? ` (token created by ${creators.map((creator) => creator.display_name || creator.name || creator.id).join(", ")})`
		: "";
	if (!entity.name) return `${login}${origin || " (no entity)"}`;
	const person = request.request_entity_display_name;
	if (person && person !== entity.name) return `${person}${origin}`;
	return `${hasGeneratedName(entity) ? `${login} (${entity.name})` : entity.name}${origin}`;
}

// The requester chooses these texts, and could reorder or hide parts of them with formatting characters.
const escapeInvisible = (text) =>
	text.replace(/(?![\t\n]|\r\n)[\p{C}\p{Zl}\p{Zp}]/gu, (character) => `\\u{${character.codePointAt(0).toString(16)}}`);

const Summary = (request) =>
	Properties([
		["Requester", formatRequester(request)],
		["Token", request.request_display_name],
		["Request", h("code", null, `${request.request_operation} ${escapeInvisible(request.request_path)}`)],
		["Reason", request.reason || Muted("None")],
		["Approvals", Factors(request)],
	]);

// The keys of a version 2 secret are one level down.
function Data({ request_data: data, request_secret_fields: secretFields }) {
	const fields = Object.entries(data).flatMap(([name, value]) =>
		isObject(value) && Object.keys(value).length
			? Object.entries(value).map(([key, inner]) => [`${name}.${key}`, inner, secretFields.includes(name)])
			: [[name, value, secretFields.includes(name)]],
	);
	function Value(field, index) {
		const [name, value, isSecret] = field;
		if (value === REDACTED) return Muted("Hidden from you");
		if (isSecret) return SecretValue(name, value, `request ${index}`);
		const text = escapeInvisible(typeof value === "string" ? value : JSON.stringify(value));
		// Without its line break, a rule would seem to belong to the comment before it.
		return h(text.includes("\n") ? "pre" : "code", null, text);
	}
	return [
		h("h3", null, "What it sends"),
		Properties(fields.map((field, index) => [h("code", null, escapeInvisible(field[0])), Value(field, index)])),
	];
}

async function signApproval(accessor) {
	const methods = (await listOwnMethods()).filter(({ passkeys }) => passkeys.length);
	if (!methods.length) throw new Error("You have no passkey. Add one on your account page, under Password and MFA.");
	const { id } = methods.find((method) => !findObstacle(method.allowed_origins)) ?? methods[0];
	return { [id]: [await getAssertion({ method_id: id, purpose: "approval", accessor })] };
}

/** Show everything that the caller may see of a request, and approve it after a confirmation. */
export async function approve(listed) {
	const body = { accessor: listed.accessor };
	const path = `${BASE}request`;
	const canRead = (await loadCapabilities([path]))(path, "update");
	const request = canRead ? (await post("request", body, { isExact: true })).data : listed;
	async function run() {
		const proof = request.require_passkey && { mfa_payload: await signApproval(listed.accessor) };
		const { data, warnings } = await post("authorize", { ...body, ...proof }, OWN_WARNINGS);
		if (warnings?.length) throw new Error(warnings.join("\n"));
		announce(data.approved ? "Approved. The request can run now." : "Approved. The request needs further approvals.");
	}
	const text = () => [
		Summary(request),
		request.request_data && Data(request),
		request.require_passkey && h("p", null, "This approval needs your passkey."),
		!canRead && h("p", { class: "help" }, `To see what it sends, your token needs update on ${path}.`),
	];
	await confirmAction({ title: "Approve this request?", text, action: "Approve", kind: "primary", run });
	maskAll();
}

export async function deny(request) {
	const state = { reason: "" };
	const options = { help: "Optional. The requester sees it.", maxlength: REASON_CHARACTERS_MAX };
	const isDone = await confirmAction({
		title: "Deny this request?",
		text: () => [Summary(request), TextField(state, "reason", "Why you deny it", options)],
		action: "Deny",
		run: () => post("deny", { accessor: request.accessor, reason: state.reason.trim() }),
	});
	if (isDone) announce("Denied.");
}

export async function withdraw(request) {
	const run = () => post("deny", { accessor: request.accessor });
	if (request.denial) await run();
	else await confirmAction({ title: "Withdraw this request?", text: () => Summary(request), action: "Withdraw", run });
}
