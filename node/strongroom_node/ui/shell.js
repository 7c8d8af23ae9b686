// The frame around every page after login: navigation, the top bar, keyboard shortcuts, and each page's lifetime.

import { findMount, loadCatalog, refreshMounts, refreshNamespaces } from "./catalog.js";
import { ApprovalLayer, watchApprovals } from "./components/approval_wait.js";
import { Notice } from "./components/basics.js";
import { closeDialog, confirmAction, DialogLayer } from "./components/dialog.js";
import { Empty, Failure, Page, Placeholder } from "./components/page.js";
import { loadPublicProblems, ProblemList } from "./components/problems.js";
import { focusSearch } from "./components/search_box.js";
import { maskAll } from "./components/secret_value.js";
import { Sidebar } from "./components/sidebar.js";
import {
	announce,
	clearStatus,
	clearUnlessFailure,
	isUndoKey,
	isUndoOnPage,
	leaveStatus,
	StatusRegion,
	undoLast,
} from "./components/status.js";
import { StepUpLayer } from "./components/step_up.js";
import { TopBar } from "./components/topbar.js";
import { addJob, hasJobs, setJobContext, waitForJobs } from "./jobs.js";
import { ManualLink } from "./manual.js";
import { CATALOG_PATHS, findPage, listPermitted, refreshPagesWithData } from "./pages/registry.js";
import { h, redraw } from "./render.js";
import { currentNamespace, currentRoute, link } from "./router.js";
import { isSealed, refreshSeal, session, watchPage } from "./session.js";
import { recordVisit } from "./shortlist.js";
import { repeat } from "./timers.js";

const PLACEHOLDER_DELAY_MS = 150; // a faster page replaces the previous one without a flash

/** Build what a page receives: `path`, `query`, `mount`, a `signal` that aborts when it closes, `every` and `guard`. */
function createContext(signal, route = currentRoute()) {
	const context = {
		...route,
		signal,
		mount: findMount(route.path),
		isDirty: () => false,
		/** Ask before the user leaves while `isDirty()`. */
		guard: (isDirty) => (context.isDirty = isDirty),
		/** Functions that return a question while leaving would lose something else (see shown_once.js). */
		questions: [],
		/** Run `task` and redraw, repeatedly, while the page is open and visible. The task handles its own errors. */
		every: (intervalMs, task) => repeat(signal, intervalMs, () => Promise.resolve().then(task).finally(redraw)),
	};
	return context;
}

/** Return the view of the application, which lives until `signal` aborts. */
export async function openShell(signal) {
	if (signal.aborted) return null; // a later screen may be open already
	signal.addEventListener("abort", () => {
		waitForJobs().then(clearStatus); // with what the aborted jobs report
		closeDialog();
		maskAll();
	});
	if (isSealed()) return openSealed(signal);
	const state = {
		signal,
		view: Placeholder,
		page: null,
		controller: null,
		namespace: null,
		widgets: [],
		isLoading: true,
		isMenuOpen: false,
	};
	addEventListener("hashchange", (event) => leavePage(state, event), { signal });
	addEventListener("beforeunload", (event) => findQuestion(state.page) && event.preventDefault(), { signal });
	addEventListener("keydown", (event) => handleShortcut(state, event), { signal });
	watchPage(() => state.page);
	watchApprovals(signal, () => state.isLoading);
	openPage(state);
	return () =>
		h(
			"div",
			{ class: state.isMenuOpen ? "shell menu-open" : "shell" },
			TopBar({
				isMenuOpen: state.isMenuOpen,
				toggleMenu: () => (state.isMenuOpen = !state.isMenuOpen),
				widgets: [...state.widgets, () => ManualLink(state.id, currentRoute().path)],
			}),
			Sidebar({
				path: currentRoute().path.replace(/^sys\/(?:mounts\/)?(.+\/)tune$/, "$1"),
				pageID: state.id,
				onclick: () => (state.isMenuOpen = false),
			}),
			h(
				"main",
				{
					key: state.view,
					"aria-busy": state.isLoading,
					"data-page": state.id,
					oninput: () => state.page && (state.page.hasInput = true),
				},
				HoldNotice(),
				state.view(),
			),
			StatusRegion({ hasShortcut: hasUndoShortcut(state) }),
			DialogLayer(),
			ApprovalLayer(),
			StepUpLayer(),
		);
}

const HoldNotice = () =>
	Boolean(session.seal?.on_hold) &&
	Notice(
		"warning",
		"This cluster is on hold after a takeover, recovery or restore. It revokes and rotates none of the old cluster's ",
		"credentials, and its backups are paused, until an operator ",
		listPermitted().some(({ id }) => id === "takeover")
			? h("a", { href: link("sys/takeover") }, "activates it")
			: "activates it",
		".",
	);

async function openSealed(signal) {
	const view = (await import("./pages/setup/unseal.js")).default(createContext(signal));
	return () => [view(), StatusRegion(), DialogLayer()];
}

const DISCARD = {
	title: "Discard changes?",
	text: "What you entered on this page has not been saved.",
	action: "Discard",
};
const findQuestion = (page) => page?.questions.map((get) => get()).find(Boolean) ?? (page?.isDirty() && DISCARD);

async function leavePage(state, { oldURL = location.href, newURL = location.href }) {
	if (hasJobs() && currentNamespace() !== state.namespace) {
		history.replaceState(null, "", oldURL);
		closeDialog(); // a job may be waiting for a confirmation
		announce("The other namespace opens when the action in progress has finished.", "info");
		await waitForJobs();
		if (state.signal.aborted) return;
		clearUnlessFailure();
		history.replaceState(null, "", newURL);
	}
	const question = findQuestion(state.page);
	if (question) {
		history.replaceState(null, "", oldURL);
		if (!(await confirmAction({ ...question, run() {} }))) return;
		history.replaceState(null, "", newURL);
	}
	openPage(state);
}

async function openPage(state) {
	state.controller?.abort();
	state.controller = new AbortController();
	const signal = AbortSignal.any([state.signal, state.controller.signal]);
	const show = (view) => {
		if (!signal.aborted) state.view = view;
		redraw();
	};
	Object.assign(state, { isLoading: true, page: null });
	leaveStatus();
	closeDialog();
	maskAll();
	const timer = setTimeout(show, PLACEHOLDER_DELAY_MS, Placeholder);
	const view = await loadPage(state, signal).catch(openFailure);
	clearTimeout(timer);
	if (signal.aborted) return;
	state.isLoading = false;
	show(view);
	// After the redraw: tell screen readers about the new page, unless it or the user has focused a control.
	queueMicrotask(() => {
		scrollTo(0, 0);
		if (!document.activeElement.matches("input, textarea, select")) document.querySelector("h1")?.focus();
	});
}

/** Return the view of a page that failed to load. The node may know the cause, such as a lost quorum. */
async function openFailure(error) {
	const problems = error.status >= 500 ? await loadPublicProblems() : [];
	return () => Page({ title: currentRoute().path || "Home" }, ProblemList(problems), Failure(error));
}

async function loadPage(state, signal) {
	const route = currentRoute();
	const namespace = currentNamespace();
	if (session.seal?.on_hold) refreshSeal().then(redraw, () => {});
	if (state.namespace !== namespace) {
		state.namespace = null;
		state.view = Placeholder; // the previous page's buttons would now act in this namespace
		setJobContext({ namespace, signal: state.signal });
		clearUnlessFailure(); // an undo would now write to this namespace
		refreshNamespaces().then(redraw, () => {});
		await loadCatalog(CATALOG_PATHS);
		state.namespace = namespace;
		loadWidgets(state);
		refreshPagesWithData().then(redraw);
	} else if (!route.path || !findPage(route.path) || findMount(route.path)?.tainted) {
		await refreshMounts();
	}
	const mount = findMount(route.path);
	if (mount?.tainted) return (await import("./pages/mounts.js")).openTainted(mount);
	const page = findPage(route.path, route.query);
	const module = await page?.load();
	signal.throwIfAborted();
	state.id = page?.id;
	if (page && !["system", undefined].includes(mount?.type)) recordVisit(route.path);
	if (page) return module.default((state.page = createContext(signal, route)));
	const text = "No mount contains this path, or your token has no access to the mount.";
	return () => Page({ title: route.path }, Empty({ icon: "search", title: "Nothing is mounted here", text }));
}

async function loadWidgets(state) {
	state.widgetController?.abort();
	state.widgetController = new AbortController();
	const context = createContext(AbortSignal.any([state.signal, state.widgetController.signal]));
	const pages = listPermitted().filter((page) => page.widget);
	state.widgets = await Promise.all(pages.map(async (page) => (await page.widget()).default(context)));
	redraw();
}

// The shortcut writes to the server without a confirmation. On another page, or after typing, the user means something else.
const hasUndoShortcut = (state) => Boolean(state.page) && !state.page.hasInput && isUndoOnPage();

function handleShortcut(state, event) {
	if (event.key === "Escape") {
		state.isMenuOpen = false;
		redraw();
	}
	if (document.querySelector("dialog")) return;
	const isCommand = event.ctrlKey || event.metaKey;
	const isTyping = event.target.matches("input, textarea, select");
	if (isCommand ? event.key === "k" : event.key === "/" && !isTyping) focusSearch();
	else if (!isTyping && isUndoKey(event) && hasUndoShortcut(state) && !event.target.closest("form")) addJob(undoLast());
	else return;
	event.preventDefault();
}
