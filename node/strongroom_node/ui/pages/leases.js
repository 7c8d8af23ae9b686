// Leases by application, and the leases of one application.

import { list, loadCapabilities, read, write } from "../api.js";
import { Button, Muted } from "../components/basics.js";
import { confirmAction } from "../components/dialog.js";
import { Empty, Page, Time } from "../components/page.js";
import { startScan } from "../components/scan.js";
import { announce } from "../components/status.js";
import { Table } from "../components/table.js";
import { pluralize } from "../format.js";
import { h } from "../render.js";
import { link, navigate } from "../router.js";

const BASE = "sys/leases/owners/";
const REVOKE = "sys/leases/revoke";
export const REVOKE_OWNER = "sys/leases/revoke-owner/";
const ROWS_MAX = 200;
const COUNTS = {
	tokens: "Tokens",
	secrets: "Secrets",
	issued_last_hour: "Issued last hour",
	expiring_next_hour: "Expiring next hour",
};
const names = new Map(); // by owner ID; only the list has them, and it costs a scan of all leases

function scanOwners(signal) {
	return startScan({
		signal,
		pageSize: Infinity,
		async step(after) {
			const { key_info: owners, next, hidden } = await list(BASE, { after }, signal);
			for (const [id, { name }] of Object.entries(owners)) names.set(id, name);
			// A step whose leases are all hidden has an owner without any.
			return { items: Object.entries(owners).filter(([, owner]) => owner.tokens + owner.secrets > 0), next, hidden };
		},
	});
}

/** Add up the `[id, counts]` entries of all steps of a scan, and return the owners with the most leases first. */
export function sumOwners(entries) {
	const owners = new Map();
	for (const [id, part] of entries) {
		const total = owners.get(id);
		owners.set(id, {
			...part,
			id,
			...Object.fromEntries(Object.keys(COUNTS).map((name) => [name, part[name] + (total?.[name] ?? 0)])),
		});
	}
	return [...owners.values()].sort((a, b) => b.tokens + b.secrets - a.tokens - a.secrets);
}

async function openOwners({ signal }) {
	const scan = scanOwners(signal);
	const [can] = await Promise.all([loadCapabilities([`${BASE}id`]), scan.started]);
	function Owners(entries) {
		const owners = sumOwners(entries);
		const Name = ({ id, name }) => (can(`${BASE}id`, "read", "sudo") ? h("a", { href: link(BASE + id) }, name) : name);
		return [
			Table({
				label: "Applications",
				rows: owners.slice(0, ROWS_MAX),
				key: (owner) => owner.id,
				columns: [
					{ title: "Application", cell: Name },
					...Object.entries(COUNTS).map(([name, title]) => ({
						title,
						class: "number",
						cell: (owner) => owner[name].toLocaleString("en"),
					})),
				],
			}),
			owners.length > ROWS_MAX &&
				h("p", { class: "help" }, `These are the largest ${ROWS_MAX} of ${pluralize(owners.length, "application")}.`),
		];
	}
	const requests = () => [{ label: "List", method: "LIST", path: BASE, sudo: true, cli: ["lease", "owners"] }];
	const summary = "Tokens and leased secrets by application.";
	return () =>
		Page(
			{ title: "Leases", summary, requests },
			scan.view(Owners, () =>
				Empty({ icon: "clock", title: "No leases", text: "Tokens with a TTL and dynamic credentials appear here." }),
			),
		);
}

/**
 * Revoke all leases of some owners, and report the totals.
 * @param {string[]} ids
 */
export async function revokeOwners(ids) {
	const totals = { tokens: 0, secrets: 0, hidden: 0 };
	for (const id of ids) {
		let after = "";
		do {
			const { data } = await write(REVOKE_OWNER + id, { after });
			for (const name of Object.keys(totals)) totals[name] += data[name] ?? 0;
			after = data.next;
		} while (after);
	}
	const text = `Revoking ${pluralize(totals.tokens, "token")} and ${pluralize(totals.secrets, "secret")}.`;
	const skipped = `A deny rule in your policies protects ${pluralize(totals.hidden, "other lease")}.`;
	if (totals.hidden) announce(`${text} ${skipped}`, "warning");
	else announce(text);
}

async function confirmRevokeAll(id, can) {
	const name = names.get(id) ?? id;
	const isDone = await confirmAction({
		title: `Revoke the leases of ${name}?`,
		text: "This revokes all its tokens, their child tokens and its secrets. The application can still log in again.",
		action: "Revoke all",
		name: name.split(" ").at(-1),
		run: () => revokeOwners([id]),
	});
	if (isDone) navigate(can(BASE, "list", "sudo") ? BASE : BASE + id);
}

async function openOwner({ path, signal }, id) {
	const revokeAll = REVOKE_OWNER + id;
	const scan = startScan({
		signal,
		async step(after) {
			const { leases, next, hidden } = await read(path, { after }, signal);
			return { items: leases, next, hidden };
		},
	});
	const [can] = await Promise.all([loadCapabilities([BASE, REVOKE, revokeAll]), scan.started]);
	if (!names.has(id) && can(BASE, "list", "sudo")) scanOwners(signal);
	async function revoke(lease) {
		const text = [
			"The ",
			lease.type,
			" from ",
			h("code", null, lease.path),
			" stops working",
			lease.type === "token" && ", with its child tokens and secrets",
			".",
		];
		const run = () => write(REVOKE, { lease_id: lease.lease_id });
		if (!(await confirmAction({ title: "Revoke this lease?", text, action: "Revoke", name: "revoke", run }))) return;
		navigate(path);
		announce("Revoked the lease.");
	}
	const Leases = (rows) =>
		Table({
			label: "Leases",
			rows,
			key: (lease) => lease.lease_id,
			columns: [
				{
					title: "Lease",
					cell: (lease) => h("code", { title: lease.lease_id }, lease.path, Muted(`/…${lease.lease_id.slice(-8)}`)),
				},
				{ title: "Type", cell: (lease) => lease.type },
				{ title: "Issued", cell: (lease) => Time(lease.issue_time) },
				{ title: "Expires", cell: (lease) => (lease.expire_time ? Time(lease.expire_time) : "never") },
				can(REVOKE, "update") && {
					title: "Actions",
					class: "end",
					cell: (lease) => Button({ onclick: () => revoke(lease) }, "Revoke"),
				},
			],
		});
	const requests = () => [
		{ label: "List", method: "GET", path, sudo: true, cli: ["lease", "owners", id] },
		id !== "unknown" && {
			label: "Revoke all",
			method: "POST",
			path: revokeAll,
			sudo: true,
			cli: ["lease", "revoke-owner", "-yes", id],
		},
	];
	const Actions = () =>
		id !== "unknown" &&
		scan.items.length > 0 &&
		can(revokeAll, "update", "sudo") &&
		Button({ kind: "danger", icon: "trash", onclick: () => confirmRevokeAll(id, can) }, "Revoke all");
	return () =>
		Page(
			{ title: names.get(id) ?? id, crumbs: [[BASE, BASE], [id]], actions: Actions(), requests },
			scan.view(Leases, () =>
				Empty({ icon: "clock", title: "No leases", text: "All of them have expired or were revoked." }),
			),
		);
}

export default (page) =>
	page.path.length > BASE.length ? openOwner(page, page.path.slice(BASE.length)) : openOwners(page);
