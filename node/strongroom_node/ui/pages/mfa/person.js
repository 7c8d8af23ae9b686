// The MFA state of one person.

import { loadCapabilities, write } from "../../api.js";
import { Badge, Button, Muted, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Section } from "../../components/page.js";
import { reportErrors } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { formatName, listAll } from "../people/directory.js";
import {
	coversAlias,
	ENFORCEMENTS,
	formatEnrolledPath,
	formatMethod,
	isEnrolled,
	isPasskeyMethod,
	isService,
	METHODS,
	TOTP,
} from "./coverage.js";
import { enroll } from "./enroll.js";
import { openPersonPasskeys } from "./passkey_admin.js";

function coversEntity(enforcement, entity) {
	const ids = new Set([entity.id, ...(entity.merged_entity_ids ?? []), ...entity.group_ids]);
	return (
		[...enforcement.identity_entity_ids, ...enforcement.identity_group_ids].some((id) => ids.has(id)) ||
		entity.aliases.some((alias) => coversAlias(enforcement, alias))
	);
}

/** Return the views `Warning` and `Section` of a person's page. They are empty if the token may not list MFA settings. */
export async function openPersonMFA(entity) {
	const can = await loadCapabilities([METHODS, ENFORCEMENTS, `${TOTP}admin-generate`, `${TOTP}admin-destroy`]);
	if (!can(METHODS, "list") || !can(ENFORCEMENTS, "list")) return { Warning: () => null, Section: () => null };
	const [methods, enforcements] = await Promise.all([listAll(METHODS), listAll(ENFORCEMENTS)]);
	const required = enforcements.filter((enforcement) => coversEntity(enforcement, entity));
	const canList = await loadCapabilities(methods.map(formatEnrolledPath));
	const known = methods.filter((method) => method.type === "totp" && canList(formatEnrolledPath(method), "list"));
	const enrolled = new Map(); // has no entry for a method whose state is unknown
	await Promise.all(known.map(async (method) => enrolled.set(method.id, await isEnrolled(method, entity.id))));
	const person = { id: entity.id, title: formatName(entity) };
	const loadPasskeys = async (method) => /** @type {const} */ ([method.id, await openPersonPasskeys(method, person)]);
	const passkeys = new Map(await Promise.all(methods.filter(isPasskeyMethod).map(loadPasskeys)));
	const getState = (id) => passkeys.get(id)?.isEnrolled() ?? enrolled.get(id);
	const isBlocked = (id) =>
		getState(id) === false && !methods.find((method) => method.id === id).enable_self_enrollment;
	function State(method) {
		if (getState(method.id) === undefined) return Muted(isService(method) ? "Managed by the service" : "Unknown");
		return getState(method.id) ? Badge("ok", "Enrolled") : Badge("", "Not enrolled");
	}
	function Action(method) {
		if (method.type !== "totp") return null;
		const run = (action) => reportErrors(async () => enrolled.set(method.id, await action(method.id, person)));
		const [verb, text, action] = enrolled.get(method.id) ? ["destroy", "Reset", reset] : ["generate", "Enroll", enroll];
		const label = `${text} ${verb === "generate" ? "in " : ""}${formatMethod(method)}`;
		return can(`${TOTP}admin-${verb}`, "update") && Button({ "aria-label": label, onclick: run(action) }, text);
	}
	function RequiredBy({ id }) {
		const names = required.filter((enforcement) => enforcement.mfa_method_ids.includes(id)).map(({ name }) => name);
		const links = names.map((name) => h("a", { href: link(ENFORCEMENTS + name) }, name));
		return names.length ? h("span", { class: "people-logins" }, links) : Muted("Not required");
	}
	const columns = [
		{ title: "Method", cell: formatMethod },
		{ title: "Required by", cell: RequiredBy },
		{ title: "State", cell: State },
		{ title: "Actions", class: "end", cell: Action },
	];
	return {
		Warning: () =>
			required.some((enforcement) => enforcement.mfa_method_ids.every(isBlocked)) &&
			Notice("warning", "This person is not enrolled in a required MFA method, so the logins that need it fail."),
		Section: () => [
			methods.length > 0 && Section({ title: "MFA" }, Table({ label: "MFA", rows: methods, columns })),
			[...passkeys.values()].map((section) => section?.view()),
		],
	};
}

// Resolves to whether the person still has a secret.
const reset = async (methodID, { id, title }) =>
	!(await confirmAction({
		title: `Reset the device of ${title}?`,
		text: "Its passcodes stop working. Logins that require this method fail until the person is enrolled again.",
		action: "Reset",
		run: () => write(`${TOTP}admin-destroy`, { method_id: methodID, entity_id: id }),
	}));
