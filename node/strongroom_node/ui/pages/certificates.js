// The certificates of all PKI and `pki-external-ca` mounts that expire soon and have no replacement, and a search of all others.

import { catalog } from "../catalog.js";
import { Empty, Page } from "../components/page.js";
import { h } from "../render.js";
import { link } from "../router.js";
import { DAY_MS } from "./pki/expiry.js";
import { openInventory } from "./pki/inventory.js";

const PERIOD_DAYS = [7, 30, 90, 365];

export default async function openCertificates({ path, query: route, signal }) {
	const days = PERIOD_DAYS.find((period) => period === Number(route.days)) ?? 30;
	const { searchablePKI: mounts, publicPKI: publicMounts } = catalog;
	const query = {
		ends_before: new Date(Date.now() + days * DAY_MS).toISOString().replace(/\.\d+/, ""),
		unreplaced: true,
	};
	const empty = () => Empty({ icon: "ok", title: `Nothing to renew within ${days} days` });
	const { view, requests } = await openInventory({ mounts, publicMounts, query, hasMount: true, signal, empty });
	const tabs = PERIOD_DAYS.map((period) => ({
		text: `${period} days`,
		href: link(path, { days: period }),
		isCurrent: period === days,
	}));
	const summary = "Certificates that expire soon and have not been renewed.";
	return () =>
		Page(
			{ title: "Certificates", summary, tabs, requests },
			view(),
			h(
				"p",
				{ class: "help" },
				`Searched ${[...mounts, ...publicMounts].join(", ")}.`,
				mounts.length > 0 && " Certificates from roles with no_store are not included.",
				publicMounts.length > 0 && " Public certificates that were ordered with a CSR are not included.",
			),
		);
}
