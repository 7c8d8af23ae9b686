// The home page: the cluster's problems for operators, the user's tasks, and what the token can use.

import { loadCapabilities } from "../../api.js";
import { catalog, findMount } from "../../catalog.js";
import { Page } from "../../components/page.js";
import { h } from "../../render.js";
import { listRecentPaths } from "../../shortlist.js";
import { formatType } from "../mount_header.js";
import { AUTH_METHODS, ENGINES, EnableButton, listMounts } from "../mounts.js";
import { isHealthShown, refreshHealth } from "../problems/monitor.js";
import { Health } from "../problems/summary.js";
import { openChecklist } from "./checklist.js";
import { FACT_PATHS, isOperator, startFacts } from "./facts.js";
import { listStepPaths, openFirstSteps } from "./first_steps.js";
import { ACL_PATH, openGrants } from "./grants.js";
import { openOverview, REQUESTS_PATH } from "./overview.js";
import { Links, Note, Panel } from "./panel.js";
import { Tasks } from "./tasks.js";

const RECENT_MAX = 6;

function Mounts(kind, can) {
	const mounts = listMounts(kind).filter(({ type }) => type !== "cubbyhole"); // a logout erases the cubbyhole
	const actions = EnableButton(kind, can, "quiet");
	// Every token may use auth/token/, so on its own it is not worth a panel.
	if (kind.isAuth && !actions && mounts.every((mount) => mount.type === "token")) return null;
	const entries = mounts.map((mount) => ({ ...mount, detail: mount.description || formatType(mount) }));
	return Panel(
		{ title: kind.title, actions },
		entries.length ? Links(entries) : Note("Your token has access to none."),
	);
}

function Recent(isShownEmpty) {
	const entries = listRecentPaths()
		.filter((path) => findMount(path) && !catalog.mounts.some((mount) => mount.path === path))
		.filter((path) => !path.includes("{")) // the form for a new item
		// An ID would tell the user nothing.
		.filter((path) => !/[0-9a-f]{8}-[0-9a-f]{4}-|([0-9a-f]{2}[:-]){8}/.test(path))
		.slice(0, RECENT_MAX)
		.map((path) => ({ path, icon: path.endsWith("/") ? "folder" : findMount(path).icon }));
	const content = entries.length ? Links(entries) : isShownEmpty && Note("What you open in this tab appears here.");
	return content && Panel({ title: "Recently opened" }, content);
}

export default async function openHome(page) {
	const can = await loadCapabilities([
		ENGINES.samplePath,
		AUTH_METHODS.samplePath,
		ACL_PATH,
		REQUESTS_PATH,
		...FACT_PATHS,
		...listStepPaths(),
	]);
	// `can` allows everything, even a path that it never looked up, if the token may not look up its capabilities.
	const canLoad = can("", "read") ? () => false : can;
	// The sections load side by side, and none of them delays the page.
	const facts = startFacts(canLoad, page.signal);
	const hasOperations = isOperator(canLoad);
	const overview = openOverview(canLoad, page);
	const hasHealth = isHealthShown();
	if (hasHealth) refreshHealth(); // the top bar repeats it
	const firstSteps = openFirstSteps(canLoad, page.signal);
	const checklist = openChecklist(facts, firstSteps);
	const grants = openGrants({ can: canLoad, signal: page.signal, withSearch: !hasOperations });
	return () =>
		Page(
			{ title: "Home" },
			hasHealth && Health(),
			firstSteps.view(),
			overview.Figures(),
			h("div", { class: "home-panels" }, Tasks(facts), overview.Chart()),
			checklist(),
			h("div", { class: "home-panels" }, grants()),
			h(
				"div",
				{ class: "home-panels" },
				Mounts(ENGINES, can),
				h("div", { class: "home-column" }, Recent(!hasOperations), Mounts(AUTH_METHODS, can)),
			),
		);
}
