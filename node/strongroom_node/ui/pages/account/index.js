// The caller's own token, password, passkeys and MFA devices.

import { loadCapabilities, read } from "../../api.js";
import { Badge, Button, Muted } from "../../components/basics.js";
import { CodeBlock, Page, Placeholder, Section } from "../../components/page.js";
import { References } from "../../components/picker.js";
import { Moment } from "../../components/record.js";
import { reportErrors } from "../../components/status.js";
import { Properties, Table } from "../../components/table.js";
import { renewToken } from "../../components/topbar.js";
import { formatRule } from "../../copy_as.js";
import { POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { currentNamespace, navigate } from "../../router.js";
import { session } from "../../session.js";
import { formatMethod, TOTP } from "../mfa/coverage.js";
import { enroll } from "../mfa/enroll.js";
import { ENTITY, findUserPath, formatName } from "../people/directory.js";
import { createPasswordForm } from "../people/password_form.js";
import { formatPasswordRule } from "../people/password_policy.js";
import { openOwnPasskeys } from "./passkeys.js";

const MFA_RULES = { [`${TOTP}status`]: "read", [`${TOTP}generate`]: "update", [`${TOTP}verify`]: "update" };

export default async function openAccount({ path }) {
	const home = (session.token.namespace_path ?? "").slice(0, -1);
	if (currentNamespace() !== home) {
		navigate(path, { namespace: home }); // the user and the entity are there
		return Placeholder;
	}
	const token = await read(path);
	const entityPath = ENTITY + token.entity_id;
	const can = await loadCapabilities([entityPath, "auth/token/renew-self", ...Object.keys(MFA_RULES)]);
	const entity = token.entity_id && can(entityPath, "read") ? await read(entityPath) : null;
	const users = entity?.aliases.filter(findUserPath) ?? [];
	const alias = users.find((user) => token.path.startsWith(user.mount_path)) ?? users[0];
	const [password, passkeys, mfa] = await Promise.all([
		alias && openPassword(alias),
		token.entity_id ? openOwnPasskeys() : null,
		token.entity_id && openMFA(can),
	]);
	const policies = [...new Set([...token.policies, ...(token.identity_policies ?? [])])];
	const canRenew = token.renewable && can("auth/token/renew-self", "update");
	const title = entity ? formatName(entity) : token.display_name;
	return () =>
		Page(
			{ title: "Your account", summary: title, requests: () => [{ method: "GET", path }] },
			Section(
				{ title: "Token", actions: canRenew && Button({ icon: "clock", onclick: reportErrors(renewToken) }, "Renew") },
				Properties([
					["Expires", session.expiresAt ? Moment(session.expiresAt) : "Never"],
					["Policies", References(POLICIES, policies)],
				]),
			),
			password && Section({ title: "Password" }, password()),
			passkeys?.(),
			mfa && Section({ title: "Authenticator apps" }, mfa()),
			!token.entity_id && Muted("This token belongs to no person, so it has no password and no MFA device."),
		);
}

const MissingRule = (what, rule) => [
	h("p", { class: "muted" }, `Your policies do not let you ${what}.`),
	h("details", null, h("summary", null, "What an operator must add"), CodeBlock(rule, "the policy rule")),
];

async function openPassword(alias) {
	const path = `${findUserPath(alias)}/password`;
	const can = await loadCapabilities([path]);
	if (can(path, "update"))
		return createPasswordForm(findUserPath(alias), "Change password", { needsCurrent: !can(path, "sudo") });
	return () => MissingRule("change your password", formatPasswordRule(alias.mount_path, alias.mount_accessor));
}

async function openMFA(can) {
	if (!can(`${TOTP}status`, "read") || !can(`${TOTP}generate`, "update")) {
		const rules = Object.entries(MFA_RULES).map(([path, capability]) => formatRule(path, [capability]));
		return () => MissingRule("enroll a device", rules.join("\n"));
	}
	const methods = (await read(`${TOTP}status`))?.methods ?? [];
	if (!methods.length) return () => Muted("No operator has set up a method for authenticator apps.");
	function Action(method) {
		const onclick = reportErrors(async () => (method.enrolled = await enroll(method.id)));
		if (method.enrolled) return Muted("An operator can reset a lost device");
		return Button({ "aria-label": `Enroll in ${formatMethod(method)}`, onclick }, "Enroll");
	}
	const columns = [
		{ title: "Method", cell: formatMethod },
		{ title: "State", cell: ({ enrolled }) => (enrolled ? Badge("ok", "Enrolled") : Badge("", "Not enrolled")) },
		{ title: "Actions", class: "end", cell: Action },
	];
	return () => Table({ label: "MFA", rows: methods, columns });
}
