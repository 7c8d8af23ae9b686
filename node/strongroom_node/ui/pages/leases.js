// Leases by application, and the leases of one application.

import { list, loadCapabilities, read, write } from "../api.js";
import { Badge, Button, Muted } from "../components/basics.js";
import { confirmAction } from "../components/dialog.js";
import { POLL_INTERVAL_MS, watchStatus } from "../components/live_status.js";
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
const REVOCATION_COUNTS = ["revoking", "revocations_failing"];
const PENDING_INTERVAL_MS = 2000;
const SCAN_DELAY_FACTOR = 10; // an open page keeps the server scanning for at most a tenth of the time
const NO_LEASES = [
	"All of them have expired or were revoked. Until its own revocation succeeds, a secret of a revoked token is listed under ",
	h("code", null, "unknown"),
	".",
];
const names = new Map(); // by owner ID; only the list has them, and it costs a scan of all leases

function scanOwners(signal) {
	return startScan({
		signal,
		pageSize: Infinity,
		async step(after, options) {
			const { key_info: owners, next, hidden } = await list(BASE, { after }, signal, options);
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
		const summed = [...Object.keys(COUNTS), ...REVOCATION_COUNTS].filter((name) => name in part);
		owners.set(id, {
			...part,
			id,
			...Object.fromEntries(summed.map((name) => [name, part[name] + (total?.[name] ?? 0)])),
		});
	}
	return [...owners.values()].sort((a, b) => b.tokens + b.secrets - a.tokens - a.secrets);
}

/**
 * Watch a scan while revocations are unfinished. It is not repeated otherwise, because the server reads every lease.
 * `countRevocations(item)` returns how many are unfinished, and how many of those fail.
 */
function watchRevocations(signal, scan, countRevocations) {
	let scanMs = 0;
	async function load(options) {
		const startedAt = Date.now();
		await (options.isPreview ? scan.reload(options) : scan.started);
		scanMs = Date.now() - startedAt;
	}
	function getIntervalMs() {
		const counts = scan.items.map(countRevocations);
		if (!counts.some(([revoking]) => revoking > 0)) return Infinity;
		const isPending = counts.some(([revoking, failing]) => revoking > failing);
		return Math.max(isPending ? PENDING_INTERVAL_MS : POLL_INTERVAL_MS, scanMs * SCAN_DELAY_FACTOR);
	}
	return watchStatus(signal, load, getIntervalMs);
}

function Revocations({ revoking, revocations_failing: failing }) {
	if (failing) return Badge("danger", `${pluralize(failing, "revocation")} failing`);
	return revoking > 0 && Badge("info", `Revoking ${pluralize(revoking, "secret")}`);
}

function Expiry({ expire_time: time, revoking, revocation_error: error }) {
	if (!error) return revoking ? Badge("info", "Revoking") : time ? Time(time) : "never";
	return [
		Badge("danger", "Revocation failing"),
		h("p", { class: "help" }, "Due ", Time(time), `. The secret may still work, and the server keeps trying: ${error}`),
	];
}

async function openOwners({ signal }) {
	const scan = scanOwners(signal);
	const live = watchRevocations(signal, scan, ([, owner]) => [owner.revoking, owner.revocations_failing]);
	const [can] = await Promise.all([loadCapabilities([`${BASE}id`]), live.start()]);
	function Owners(entries) {
		const owners = sumOwners(entries);
		const Name = ({ id, name }) => (can(`${BASE}id`, "read", "sudo") ? h("a", { href: link(BASE + id) }, name) : name);
		return [
			Table({
				label: "Applications",
				rows: owners.slice(0, ROWS_MAX),
				key: (owner) => owner.id,
				columns: [
					{ title: "Application", cell: (owner) => h("div", { class: "row" }, Name(owner), Revocations(owner)) },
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
			live.view(
				scan.view(Owners, () =>
					Empty({ icon: "clock", title: "No leases", text: "Tokens with a TTL and dynamic credentials appear here." }),
				),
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
		async step(after, options) {
			const { leases, next, hidden } = await read(path, { after }, signal, options);
			return { items: leases, next, hidden };
		},
	});
	const live = watchRevocations(signal, scan, (lease) => [Number(lease.revoking), lease.revocation_error ? 1 : 0]);
	const [can] = await Promise.all([loadCapabilities([BASE, REVOKE, revokeAll]), live.start()]);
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
				{ title: "Expires", cell: Expiry },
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
			live.view(scan.view(Leases, () => Empty({ icon: "clock", title: "No leases", text: NO_LEASES }))),
		);
}

export default (page) =>
	page.path.length > BASE.length ? openOwner(page, page.path.slice(BASE.length)) : openOwners(page);
