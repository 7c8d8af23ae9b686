// Login MFA: the enforcements and the methods.

import { loadCapabilities } from "../../api.js";
import { Button } from "../../components/basics.js";
import { Empty, Page, Section } from "../../components/page.js";
import { Reference } from "../../components/picker.js";
import { Table } from "../../components/table.js";
import { formatLabel } from "../../format.js";
import { authAccessorSource, GROUPS } from "../../references.js";
import { h } from "../../render.js";
import { link, reload } from "../../router.js";
import { listAll, PEOPLE } from "../people/directory.js";
import { ENFORCEMENTS, formatMethod, formatType, METHODS } from "./coverage.js";
import { openEnforcement } from "./enforcement.js";
import { createPasskeyMethod } from "./passkey_admin.js";

const TARGETS_MAX = 8;

export default async function openMFA(page) {
	if (page.path !== ENFORCEMENTS) return openEnforcement(page);
	const services = ["duo", "okta", "pingid"];
	const can = await loadCapabilities([
		METHODS,
		`${ENFORCEMENTS}name`,
		...[...services, "webauthn"].map((type) => METHODS + type),
	]);
	const [enforcements, methods] = await Promise.all([
		listAll(ENFORCEMENTS),
		can(METHODS, "list") ? listAll(METHODS) : [],
	]);
	const Require = () =>
		can(`${ENFORCEMENTS}name`, "read", "update") &&
		can(METHODS, "list") &&
		Button({ kind: "primary", icon: "plus", href: link(ENFORCEMENTS.slice(0, -1)) }, "Require MFA");
	const AddService = (type) =>
		can(METHODS + type, "update") && Button({ href: link(METHODS + type) }, `Add ${formatLabel(type)}`);
	const addPasskeys = async () => (await createPasskeyMethod(methods)) && reload();
	const AddPasskeys = () => can(`${METHODS}webauthn`, "update") && Button({ onclick: addPasskeys }, "Add passkeys");
	return () =>
		Page(
			{
				title: "MFA",
				summary: "An enforcement makes logins pass a second factor.",
				requests: () => [
					{ label: "List enforcements", method: "LIST", path: ENFORCEMENTS.slice(0, -1) },
					{ label: "List methods", method: "LIST", path: METHODS.slice(0, -1) },
				],
				actions: enforcements.length > 0 && Require(),
			},
			enforcements.length
				? Enforcements(enforcements, methods)
				: Empty({
						icon: "lock",
						title: "No login requires MFA",
						text: "Choose a method and who needs it. You see who would be locked out before anything is enforced.",
						action: Require(),
					}),
			can(METHODS, "list") &&
				Section(
					{ title: "Methods", actions: [AddPasskeys(), services.map(AddService)] },
					methods.length ? Methods(methods) : h("p", { class: "muted" }, "None yet."),
				),
		);
}

function Targets(enforcement) {
	const targets = [
		...enforcement.identity_group_ids.map((id) => () => Reference(GROUPS, id)),
		...enforcement.identity_entity_ids.map((id) => () => Reference(PEOPLE, id)),
		...enforcement.auth_method_accessors.map((accessor) => () => Reference(authAccessorSource(), accessor)),
		...enforcement.auth_method_types.map((type) => () => h("span", { class: "chip" }, `all ${type} mounts`)),
	];
	return h(
		"div",
		{ class: "row" },
		targets.slice(0, TARGETS_MAX).map((draw) => draw()),
		targets.length > TARGETS_MAX && `and ${targets.length - TARGETS_MAX} more`,
	);
}

function Enforcements(rows, methods) {
	const listMethods = ({ mfa_method_ids: ids }) => methods.filter(({ id }) => ids.includes(id)).map(formatMethod);
	return Table({
		label: "Enforcements",
		rows,
		columns: [
			{ title: "Enforcement", cell: ({ name }) => h("a", { href: link(ENFORCEMENTS + name) }, name) },
			{ title: "Applies to", cell: Targets },
			methods.length > 0 && { title: "Method", cell: (row) => listMethods(row).join(" or ") },
		],
	});
}

const Methods = (rows) =>
	Table({
		label: "Methods",
		rows,
		columns: [
			{ title: "Name", cell: (row) => h("a", { href: link(`${METHODS}${row.type}/${row.id}`) }, formatMethod(row)) },
			{ title: "Type", cell: formatType },
		],
	});
