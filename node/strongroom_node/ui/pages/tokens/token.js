// One token: look it up, inspect it, renew it and revoke it.

import { loadCapabilities, write } from "../../api.js";
import { Badge, Button, Muted } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Page, Time } from "../../components/page.js";
import { References } from "../../components/picker.js";
import { announce, reportErrors } from "../../components/status.js";
import { Properties } from "../../components/table.js";
import { formatSpan } from "../../format.js";
import { POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { link, navigate, reload } from "../../router.js";
import { session } from "../../session.js";
import { Caller } from "../people/caller.js";

export const BASE = "auth/token/";
const REVOKE = `${BASE}revoke-accessor`;
const RENEW = `${BASE}renew-accessor`;
const ACCESSOR = /^([A-Za-z0-9]{24}(\.\w+)?|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})$/;

async function sendLookup(name, body, signal) {
	try {
		const { id: _value, ...token } = (await write(BASE + name, body, signal)).data;
		return token;
	} catch (error) {
		if (/invalid accessor|bad token/.test(error.message)) return null;
		throw error;
	}
}

/** Return the properties of a token, or null if it has expired or was revoked. */
export const lookUpAccessor = (accessor, signal) => sendLookup("lookup-accessor", { accessor }, signal);

/**
 * Look up a token by its value or accessor. An audit device can log accessors in plain text, and an old or custom token
 * can look like one, so the text is tried as a token first if the caller may do that.
 */
export async function lookUp(text, can) {
	const mayBeAccessor = ACCESSOR.test(text);
	if (mayBeAccessor && !can(`${BASE}lookup`, "update")) return lookUpAccessor(text);
	const token = await sendLookup("lookup", { token: text });
	return token ?? (mayBeAccessor ? lookUpAccessor(text) : null);
}

// These policies are built in, and in no list.
const INTERNAL_POLICIES = { "control-group": "Approval request", "response-wrapping": "Wrapped response" };

export const formatName = ({ display_name: name, policies }) => name || INTERNAL_POLICIES[policies?.[0]] || "Unnamed";
export const Policies = (names) =>
	Object.hasOwn(INTERNAL_POLICIES, names?.[0]) ? Muted(names.join(", ")) : References(POLICIES, names);
export const isOwn = ({ accessor }) => accessor === session.token?.accessor;
export const listPolicies = (token) => [...new Set([...(token.policies ?? []), ...(token.identity_policies ?? [])])];
export const Expiry = ({ expire_time: time }) => (time ? Time(time) : Badge("warning", "Never"));

function describeRenewal({ renewable, period, explicit_max_ttl: limit }) {
	if (!renewable) return "No";
	if (limit) return `Until ${formatSpan(limit)} after its creation`;
	return period ? `Indefinitely, for ${formatSpan(period)} each time` : "Up to the maximum TTL of its auth method";
}

export const TokenProperties = (token) =>
	Properties([
		token.entity_id && ["Belongs to", Caller(token.entity_id, token.entity_id)],
		["Policies", Policies(token.policies)],
		token.identity_policies && ["From its identity", References(POLICIES, token.identity_policies)],
		["Issued", [Time(token.creation_time * 1000), Muted(" by "), h("code", null, token.path)]],
		token.created_by && ["Created by", token.created_by.join(", then ")],
		["Expires", Expiry(token)],
		["Renewable", describeRenewal(token)],
		["Parent", token.orphan ? "None (orphan)" : "Revoked together with the token that created it"],
		token.num_uses > 0 && ["Uses left", token.num_uses],
		token.bound_cidrs && ["Restricted to", token.bound_cidrs.join(", ")],
		token.accessor ? ["Accessor", h("code", null, token.accessor)] : ["Type", "Batch, which cannot be revoked"],
		...Object.entries(token.meta ?? {}).map(([name, value]) => [h("code", null, name), value]),
	]);

async function revoke(token) {
	const isDone = await confirmAction({
		title: `Revoke ${formatName(token)}?`,
		text: `${isOwn(token) ? "This is your own token, so you will be logged out. " : ""}It stops working, with its child tokens and leases.`,
		action: "Revoke",
		name: "revoke",
		run: () => write(REVOKE, { accessor: token.accessor }),
	});
	if (!isDone) return;
	navigate(BASE);
	announce(`Revoked ${formatName(token)}.`);
}

export async function openToken({ query: { accessor }, signal }) {
	const [token, can] = await Promise.all([lookUpAccessor(accessor, signal), loadCapabilities([REVOKE, RENEW])]);
	const crumbs = [[BASE, BASE]];
	if (!token) {
		const action = Button({ href: link(BASE) }, "All tokens");
		const text = "It has expired or was revoked.";
		return () => Page({ title: "Token", crumbs }, Empty({ icon: "key", title: "No such token", text, action }));
	}
	const renew = reportErrors(async () => {
		const { auth } = await write(RENEW, { accessor });
		reload();
		announce(`The token expires in ${formatSpan(auth.lease_duration)}.`);
	});
	const requests = () =>
		Object.entries({ "Look up": "lookup", Renew: "renew", Revoke: "revoke" }).map(([label, verb]) => ({
			label,
			method: "POST",
			path: `${BASE}${verb}-accessor`,
			body: { accessor },
			cli: ["token", verb, "-accessor", accessor],
		}));
	return () =>
		Page(
			{
				title: formatName(token),
				badge: isOwn(token) && Badge("", "This session"),
				crumbs,
				requests,
				actions: [
					token.renewable && can(RENEW, "update") && Button({ icon: "clock", onclick: renew }, "Renew"),
					can(REVOKE, "update") && Button({ kind: "danger", icon: "trash", onclick: () => revoke(token) }, "Revoke"),
				],
			},
			TokenProperties(token),
		);
}
