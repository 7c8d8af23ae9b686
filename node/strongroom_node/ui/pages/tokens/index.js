// Tokens: find them by name, policy, value or accessor.

import { list, loadCapabilities } from "../../api.js";
import { Badge, Button, focus } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { Empty, Page } from "../../components/page.js";
import { startScan } from "../../components/scan.js";
import { Table } from "../../components/table.js";
import { mapConcurrently } from "../../concurrency.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { describeMountHeader, listMountPaths } from "../mount_header.js";
import { AllOperations } from "../people/common.js";
import { openCreate } from "./create.js";
import {
	BASE,
	Expiry,
	formatName,
	isOwn,
	listPolicies,
	lookUp,
	lookUpAccessor,
	openToken,
	Policies,
	TokenProperties,
} from "./token.js";

const ACCESSORS = `${BASE}accessors/`;
// The API lists only accessors, so each token costs a request.
const STEP_TOKENS = 50;
const SEARCH_TOKENS = 1000;

const formatSearchText = (token) =>
	[token.display_name, token.path, ...listPolicies(token), ...Object.values(token.meta ?? {})].join(" ").toLowerCase();

function scanTokens(signal, pageSize) {
	async function step(after) {
		const { keys } = await list(ACCESSORS, { after, limit: STEP_TOKENS }, signal);
		const tokens = await mapConcurrently(keys, (accessor) => lookUpAccessor(accessor, signal));
		return { items: tokens.filter(Boolean), next: keys.length === STEP_TOKENS ? keys.at(-1) : "" };
	}
	return startScan({ signal, pageSize, step });
}

function openLookup(can) {
	const state = { value: "", token: null };
	async function submit() {
		state.token = null;
		const token = await lookUp(state.value.trim(), can);
		if (!token) throw new Error("There is no such token. It may have expired, or belong to another namespace.");
		// A batch token has no accessor, and a token's value must not become part of a URL.
		if (token.accessor && can(`${BASE}lookup-accessor`, "update")) navigate(BASE, { accessor: token.accessor });
		else state.token = token;
	}
	const options = { type: "password", required: true, oncreate: focus };
	openDialog("Look up a token", () =>
		JobForm(
			{ state, action: "Look up", submit },
			TextField(state, "value", "Token or accessor", options),
			state.token && TokenProperties(state.token),
		),
	);
}

const COLUMNS = [
	{
		title: "Name",
		sortBy: (token) => token.display_name,
		cell: (token) =>
			h(
				"div",
				{ class: "row" },
				h("a", { href: link(BASE, { accessor: token.accessor }) }, formatName(token)),
				isOwn(token) && Badge("", "This session"),
			),
	},
	{ title: "Policies", cell: (token) => Policies(listPolicies(token)) },
	{ title: "Issued by", sortBy: (token) => token.path, cell: (token) => h("code", null, token.path) },
	{ title: "Expires", sortBy: (token) => token.expire_time && Date.parse(token.expire_time), cell: Expiry },
];

async function createList(page) {
	const state = { text: page.query.text ?? "", order: {} };
	const words = state.text.toLowerCase().split(/\s+/).filter(Boolean);
	const scan = scanTokens(page.signal, words.length ? SEARCH_TOKENS : STEP_TOKENS);
	await scan.started;
	function Results(tokens) {
		const rows = tokens
			.filter((token) => words.every((word) => formatSearchText(token).includes(word)))
			.sort((a, b) => b.creation_time - a.creation_time);
		const total = `${scan.next ? "the first " : ""}${pluralize(tokens.length, "token")}`;
		return [
			rows.length > 0 &&
				Table({ label: "Tokens", columns: COLUMNS, rows, key: (token) => token.accessor, order: state.order }),
			h("p", { class: "help", "aria-live": "polite" }, `Showing ${words.length ? `${rows.length} of ` : ""}${total}.`),
		];
	}
	return () => [
		h(
			"form",
			{ class: "inline", onsubmit: () => navigate(BASE, { text: state.text.trim() }) },
			TextField(state, "text", "Name, policy or login path", { type: "search", size: 24 }),
			Button({ type: "submit" }, "Find"),
		),
		scan.view(Results, () => Empty({ icon: "key", title: "No tokens", text: "Batch tokens are not stored." })),
	];
}

const Unlisted = () =>
	Empty({
		icon: "lock",
		title: "Your token may not list tokens",
		text: `That needs list and sudo on ${ACCESSORS}, and update on ${BASE}lookup-accessor.`,
		action: Button({ href: link(`${BASE}lookup-self`) }, "Your own token"),
	});

export default async function openTokens(page) {
	if (page.query.view === "create") return openCreate(page);
	if (page.query.accessor) return openToken(page);
	const names = ["accessors/", "lookup", "lookup-accessor", "create", "roles/"];
	const can = await loadCapabilities([...listMountPaths(page.mount), ...names.map((name) => BASE + name)]);
	const canInspect = can(`${BASE}lookup-accessor`, "update");
	const List = canInspect && can(ACCESSORS, "list", "sudo") ? await createList(page) : Unlisted;
	return () =>
		Page(
			{
				title: "Tokens",
				summary: "Every login creates a token. Revoking one also revokes its child tokens and leases.",
				requests: () => [{ method: "LIST", path: ACCESSORS, sudo: true }],
				actions: [
					(canInspect || can(`${BASE}lookup`, "update")) &&
						Button({ icon: "search", onclick: () => openLookup(can) }, "Look up"),
					can(`${BASE}create`, "update") &&
						Button({ kind: "primary", icon: "plus", href: link(BASE, { view: "create" }) }, "Create"),
				],
			},
			List(),
			h(
				"div",
				{ class: "actions" },
				can(`${BASE}roles/`, "list") && Button({ href: link(`${BASE}roles/`) }, "Token roles"),
				AllOperations(BASE),
				describeMountHeader(page.mount, can).actions,
			),
		);
}
