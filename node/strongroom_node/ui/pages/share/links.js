// The links that share a secret: the user's own that are still open, and what the audit log says about all of them.

import { PREVIEW, read, write } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { Button, Muted } from "../../components/basics.js";
import { Section, Time } from "../../components/page.js";
import { announce, reportErrors } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { formatTime } from "../../format.js";
import { h } from "../../render.js";

export const SHARE_PATH = "sys/wrapping/share";

/** Return the user's open links, all or those to the secret at an API `path`; none if the server rejects the request. */
async function listOpenLinks(path) {
	if (!hasEndpoint(SHARE_PATH)) return [];
	const data = await read(SHARE_PATH, null, null, PREVIEW).catch((error) => {
		if (error.status >= 400 && error.status < 500) return null;
		throw error;
	});
	return data?.shares.filter((share) => !path || share.path === path) ?? [];
}

/** Revoke one of the user's open links. */
export async function withdrawLink(accessor) {
	await write(`${SHARE_PATH}/withdraw`, { accessor });
	announce("Withdrew the link.");
}

/** Load the user's open links, all or those to one secret, and return a view that draws nothing if there is none. */
export async function loadOpenLinks(path = "", onchange = () => {}) {
	let rows = await listOpenLinks(path);
	const withdraw = ({ accessor }) =>
		reportErrors(() =>
			withdrawLink(accessor).finally(async () => {
				rows = await listOpenLinks(path);
				onchange();
			}),
		);
	const columns = [
		{ title: "Created", cell: (row) => formatTime(row.shared_at) },
		!path && { title: "Secret", cell: (row) => (row.path ? h("code", null, row.path) : Muted("None recorded")) },
		{ title: "Expires", cell: (row) => Time(row.expire_time) },
		{ title: "Actions", class: "end", cell: (row) => Button({ onclick: withdraw(row) }, "Withdraw") },
	];
	const title = "Your open links";
	return () =>
		rows.length > 0 && Section({ title }, Table({ label: title, columns, rows, key: (row) => row.accessor }));
}

const OUTCOMES = { "open-share": "opened", "rewrap-share": "rewrapped", "withdraw-share": "withdrawn" };

/** Describe an audit entry's operation on a link. */
export function describeShare({ operation, shared_by: sender, shared_at: time, remote_address: address }) {
	const outcome = OUTCOMES[operation] ? `, ${OUTCOMES[operation]} from ${address}` : "";
	return `Shared by ${sender} at ${formatTime(time)}${outcome}`;
}
