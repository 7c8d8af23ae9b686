// The certificates of all PKI mounts that expire soon and have no replacement.

import { read } from "../api.js";
import { catalog } from "../catalog.js";
import { Badge } from "../components/basics.js";
import { Empty, Page, Time } from "../components/page.js";
import { startScan } from "../components/scan.js";
import { Table } from "../components/table.js";
import { h } from "../render.js";
import { link } from "../router.js";

const DAY_MS = 86_400_000;
const PERIOD_DAYS = [7, 30, 90, 365];

function Expiry({ not_after: time, revoked }) {
	const days = (Date.parse(time) - Date.now()) / DAY_MS;
	return revoked ? Badge("", "Revoked") : Badge(days < 7 ? "danger" : days < 30 ? "warning" : "", Time(time));
}

const Certificates = (rows) =>
	Table({
		label: "Certificates",
		key: (row) => row.mount + row.serial,
		rows: rows.toSorted((a, b) => Date.parse(a.not_after) - Date.parse(b.not_after)),
		columns: [
			{
				title: "Certificate",
				cell: ({ mount, serial, common_name: name, names }) =>
					h("a", { href: link(`${mount}cert/${serial}`), title: names.join(", ") }, name || names[0] || serial),
			},
			{ title: "Expires", cell: Expiry },
			{ title: "Mount", cell: (row) => h("code", null, row.mount) },
			{ title: "Role", cell: (row) => row.role || "–" },
			{ title: "Requested by", cell: (row) => row.requester || "–" },
		],
	});

export default async function openCertificates({ path, query: route, signal }) {
	const days = PERIOD_DAYS.find((each) => each === Number(route.days)) ?? 30;
	const mounts = catalog.searchablePKI;
	const query = {
		ends_before: new Date(Date.now() + days * DAY_MS).toISOString().replace(/\.\d+/, ""),
		unreplaced: true,
	};
	const requests = () => mounts.map((mount) => ({ label: mount, method: "GET", path: `${mount}inventory`, query }));
	// The cursor has a `[mount, after]` pair for each mount that has more results.
	const scan = startScan({
		signal,
		async step(cursor) {
			const pages = await Promise.all(
				(cursor || mounts.map((mount) => [mount])).map(async ([mount, after]) => ({
					mount,
					...(await read(`${mount}inventory`, { ...query, after }, signal)),
				})),
			);
			const next = pages.filter((page) => page.after).map((page) => [page.mount, page.after]);
			const items = pages.flatMap(({ mount, keys = [], key_info: details }) =>
				keys.map((serial) => ({ mount, serial, ...details[serial] })),
			);
			return { items, next: next.length ? next : "" };
		},
	});
	await scan.started;
	const tabs = PERIOD_DAYS.map((each) => ({
		text: `${each} days`,
		href: link(path, { days: each }),
		isCurrent: each === days,
	}));
	const summary = "Certificates that expire soon and have not been renewed.";
	return () =>
		Page(
			{ title: "Certificates", summary, tabs, requests },
			scan.view(Certificates, () => Empty({ icon: "ok", title: `Nothing to renew within ${days} days` })),
			h(
				"p",
				{ class: "help" },
				`Searched ${mounts.join(", ")}. Certificates from roles with no_store are not included.`,
			),
		);
}
