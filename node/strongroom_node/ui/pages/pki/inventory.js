// A searchable table of the unexpired certificates of one or several mounts.

import { read } from "../../api.js";
import { Badge, VERBATIM } from "../../components/basics.js";
import { Empty } from "../../components/page.js";
import { startScan } from "../../components/scan.js";
import { Table } from "../../components/table.js";
import { h, redraw } from "../../render.js";
import { link } from "../../router.js";
import { Expiry } from "./common.js";
import { listPublicCertificates } from "./public_certificates.js";

const TYPING_DELAY_MS = 250;
const PAGE_ROWS = 50;
const SCAN_ROWS = 250; // per request; the server parses each certificate
const SCANNED_MAX = 10_000; // per mount, because part of a name has no index
const HOST_NAME = /^([a-z\d]([a-z\d-]{0,61}[a-z\d])?\.){1,8}[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/;

const hasText = (row, text) => [row.common_name, row.serial, ...row.names].join("\n").toLowerCase().includes(text);

/** Read a `pki-external-ca` mount, which returns all certificates at once. */
async function readPublicPage({ mount }, { text, query, signal }) {
	const wildcard = text.replace(/^[^.]+/, "*");
	const isMatch = (row) =>
		text
			? hasText(row, text) || row.names.includes(wildcard)
			: !row.revoked && Date.parse(row.not_after) < Date.parse(query.ends_before);
	return { rows: (await listPublicCertificates(mount, signal)).filter(isMatch), next: null, isCut: false };
}

/** Read the next page of one mount. A cursor is `{mount, after, name, scanned}`; `next` is null after the last page. */
async function readPage(cursor, { text, query, signal }) {
	const { mount, after, name, scanned = 0 } = cursor;
	const isScan = Boolean(text) && !name;
	const filters = text ? { name } : query;
	const page = await read(`${mount}inventory`, { ...filters, after, limit: isScan ? SCAN_ROWS : PAGE_ROWS }, signal);
	const rows = page.keys.map((serial) => ({ mount, serial, ...page.key_info[serial] }));
	const total = scanned + rows.length;
	// Text that looks like a host name, but is none in the index, may be the start of one.
	if (name && !total && !page.after) return { rows, next: { mount } };
	const isCut = isScan && total >= SCANNED_MAX && Boolean(page.after);
	const next = page.after && !isCut ? { ...cursor, after: page.after, scanned: total } : null;
	return { rows: isScan ? rows.filter((row) => hasText(row, text)) : rows, next, isCut };
}

function startSearch(mounts, publicMounts, options) {
	const name = HOST_NAME.test(options.text) ? options.text : undefined;
	const search = { text: options.text, isCut: false, scan: null };
	async function step(cursors) {
		const pending = cursors || [
			...mounts.map((mount) => ({ mount, name })),
			...publicMounts.map((mount) => ({ mount, isPublic: true })),
		];
		const pages = await Promise.all(
			pending.map((cursor) => (cursor.isPublic ? readPublicPage : readPage)(cursor, options)),
		);
		const next = pages.map((page) => page.next).filter(Boolean);
		search.isCut ||= pages.some((page) => page.isCut);
		return { items: pages.flatMap((page) => page.rows), next: next.length ? next : "" };
	}
	search.scan = startScan({ step, signal: options.signal, pageSize: PAGE_ROWS });
	return search;
}

function NameCell({ mount, serial, common_name: commonName, names, isPublic }) {
	const name = commonName || names[0] || serial;
	const others = names.filter((other) => other !== name.toLowerCase());
	return [
		h("a", { href: link(`${mount}${isPublic ? "lookup/" : ""}cert/${serial}`) }, name),
		others.length > 0 && h("span", { class: "muted", title: others.join(", ") }, ` +${others.length}`),
	];
}

function RenewalCell({ isPublic, auto_renew: isRenewed, last_error: error }) {
	if (!isRenewed) return isPublic ? "Manual" : "–";
	return error ? [Badge("danger", "Failing"), h("p", { class: "help" }, error)] : "Automatic";
}

const Certificates = (rows, hasMount) =>
	Table({
		label: "Certificates",
		key: (row) => row.mount + row.serial,
		rows: rows.toSorted((a, b) => Date.parse(a.not_after) - Date.parse(b.not_after)),
		columns: [
			{ title: "Certificate", cell: NameCell },
			{ title: "Expires", cell: (row) => (row.revoked ? Badge("", "Revoked") : Expiry(row.not_before, row.not_after)) },
			hasMount && { title: "Mount", cell: (row) => h("code", null, row.mount) },
			{ title: "Role", cell: (row) => row.role || "–" },
			{ title: "Requested by", cell: (row) => row.requester || "–" },
			rows.some((row) => row.isPublic) && { title: "Renewal", cell: RenewalCell },
		],
	});

/**
 * Load the first certificates that match `query`. A search replaces `query`, and so covers all unexpired certificates.
 * `publicMounts` are those of `pki-external-ca`, and need `ends_before` in the query.
 * @param {{mounts: string[], publicMounts?: string[], query?: object, hasMount?: boolean, signal: AbortSignal, empty: () => any}} options
 */
export async function openInventory({ mounts, publicMounts = [], query = {}, hasMount = false, signal, empty }) {
	const state = { typed: "", search: null, controller: null, timer: 0 };
	function restart() {
		state.controller?.abort();
		state.controller = new AbortController();
		const text = state.typed.trim().toLowerCase();
		state.search = startSearch(mounts, publicMounts, {
			text,
			query,
			signal: AbortSignal.any([signal, state.controller.signal]),
		});
		redraw();
	}
	function oninput(event) {
		state.typed = event.target.value;
		clearTimeout(state.timer);
		state.timer = setTimeout(restart, TYPING_DELAY_MS);
	}
	restart();
	await state.search.scan.started;
	const NoMatch = () => Empty({ icon: "search", title: "No matches", text: "No unexpired certificate has this name." });
	const label = "Find by name";
	const limit = `Only ${SCANNED_MAX.toLocaleString("en")} certificates of a mount were searched. Enter a complete host name or domain to search all.`;
	return {
		requests() {
			const { text } = state.search;
			const filters = HOST_NAME.test(text) ? { name: text } : text ? {} : query;
			return [
				...mounts.map((mount) => ({ label: mount, method: "GET", path: `${mount}inventory`, query: filters })),
				...publicMounts.map((mount) => ({ label: mount, method: "LIST", path: `${mount}lookup/certs` })),
			];
		},
		view: () =>
			h(
				"div",
				{ class: "stack tight" },
				h("input", {
					...VERBATIM,
					class: "filter",
					type: "search",
					"aria-label": label,
					placeholder: label,
					value: state.typed,
					oninput,
				}),
				hasMount && state.search.text && h("p", { class: "muted" }, "Matches among all unexpired certificates:"),
				state.search.scan.view((rows) => Certificates(rows, hasMount), state.search.text ? NoMatch : empty),
				state.search.isCut && h("p", { class: "muted" }, limit),
			),
	};
}
