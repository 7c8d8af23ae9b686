// The frame around every page after login: navigation, the top bar, keyboard shortcuts, and each page's lifetime.

import { getToken } from "./api.js";
import { catalog, findMount, loadCatalog, refreshMounts, refreshNamespaces } from "./catalog.js";
import { Button, Icon, Notice, VERBATIM } from "./components/basics.js";
import { closeDialog, confirmAction, DialogLayer, openDialog } from "./components/dialog.js";
import { Empty, Failure, Page, Placeholder, Time } from "./components/page.js";
import { maskAll } from "./components/secret_value.js";
import { Sidebar } from "./components/sidebar.js";
import { clearStatus, copyText, isUndoKey, isUndoOnPage, reportErrors, StatusRegion, undoLast } from "./components/status.js";
import { Properties } from "./components/table.js";
import { formatSpan } from "./format.js";
import { findPage, isAvailable, listPermitted, PAGES } from "./pages/registry.js";
import { h, redraw } from "./render.js";
import { currentNamespace, currentRoute, navigate } from "./router.js";
import { isSealed, logOut, refreshSeal, renew, session } from "./session.js";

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
		/** Run `task` repeatedly while the page is open and visible. The task handles its own errors. */
		every(intervalMs, task) {
			setTimeout(async () => {
				if (signal.aborted) return;
				try {
					if (!document.hidden) await task();
				} catch (error) {
					if (!signal.aborted) throw error;
				} finally {
					redraw();
					context.every(intervalMs, task);
				}
			}, intervalMs);
		},
	};
	return context;
}

/** Return the view of the application, which lives until `signal` aborts. */
export async function openShell(signal) {
	signal.addEventListener("abort", () => [clearStatus, closeDialog, maskAll].forEach((reset) => reset()));
	if (isSealed()) return openSealed(signal);
	const state = { signal, view: Placeholder, page: null, controller: null, namespace: null, widgets: [], isLoading: true };
	addEventListener("hashchange", (event) => leavePage(state, event), { signal });
	addEventListener("beforeunload", (event) => state.page?.isDirty() && event.preventDefault(), { signal });
	addEventListener("keydown", (event) => handleShortcut(state, event), { signal });
	openPage(state);
	return () => h("div", { class: state.isMenuOpen ? "shell menu-open" : "shell" },
		h("header", { class: "topbar" }, TopBar(state)),
		Sidebar({ path: currentRoute().path.replace(/^sys\/(?:mounts\/)?(.+\/)tune$/, "$1"), pageID: state.id,
			onclick: () => (state.isMenuOpen = false) }),
		h("main", { key: state.view, "aria-busy": state.isLoading, "data-page": state.id,
			oninput: () => state.page && (state.page.hasInput = true) }, HoldNotice(), state.view()),
		StatusRegion({ hasShortcut: hasUndoShortcut(state) }), DialogLayer());
}

const HoldNotice = () => Boolean(session.seal?.on_hold) && Notice("warning",
	"This cluster is on hold after a takeover. It creates, revokes and rotates no credentials in external systems until an operator writes to ",
	h("code", null, "sys/takeover/activate"), ".");

async function openSealed(signal) {
	const view = (await import("./pages/unseal.js")).default(createContext(signal));
	return () => [view(), StatusRegion(), DialogLayer()];
}

async function leavePage(state, { oldURL = location.href, newURL = location.href }) {
	if (state.page?.isDirty()) {
		history.replaceState(null, "", oldURL);
		const text = "What you entered on this page has not been saved.";
		if (!(await confirmAction({ title: "Discard changes?", text, action: "Discard", run() {} }))) return;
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
	closeDialog();
	maskAll();
	const timer = setTimeout(show, PLACEHOLDER_DELAY_MS, Placeholder);
	const view = await loadPage(state, signal).catch((error) =>
		() => Page({ title: currentRoute().path || "Home" }, Failure(error)));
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

async function loadPage(state, signal) {
	const route = currentRoute();
	const namespace = currentNamespace();
	if (session.seal?.on_hold) refreshSeal().then(redraw, () => {});
	if (state.namespace !== namespace) {
		state.namespace = null;
		clearStatus(); // an undo would now write to this namespace
		refreshNamespaces().then(redraw, () => {});
		await loadCatalog(PAGES.filter((page) => page.needs).map((page) => page.needs[0]));
		state.namespace = namespace;
		loadWidgets(state);
	} else if (!route.path || !findPage(route.path)) {
		await refreshMounts();
	}
	const page = findPage(route.path);
	const module = await page?.load();
	signal.throwIfAborted();
	state.id = page?.id;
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
	if (event.target.matches("input, textarea, select") || document.querySelector("dialog")) return;
	const isCommand = event.ctrlKey || event.metaKey;
	if (event.key === "/" && !isCommand) document.getElementById("search").select();
	else if (isUndoKey(event) && hasUndoShortcut(state) && !event.target.closest("form")) undoLast();
	else return;
	event.preventDefault();
}

// A path within a mount opens directly, which also reaches a secret whose folders the token may not list.
function submitSearch(event) {
	const input = event.target.elements.search;
	const text = input.value.trim().replace(/^\//, "");
	if (!text) return;
	input.value = "";
	input.blur();
	const isPath = text.includes("/") && catalog.mounts.some((mount) => text.startsWith(mount.path));
	if (isPath || !isAvailable("search")) navigate(text);
	else navigate("sys/search", { text });
}

function TopBar(state) {
	const remaining = (session.expiresAt - Date.now()) / 1000;
	return [
		h("button", { class: "button skip", onclick: () => document.querySelector("h1")?.focus() }, "Skip to content"),
		Button({ kind: "quiet menu", icon: "menu", label: "Menu", "aria-expanded": Boolean(state.isMenuOpen),
			"aria-controls": "sidebar", onclick: () => (state.isMenuOpen = !state.isMenuOpen) }),
		h("form", { class: "search", role: "search", onsubmit: submitSearch },
			Icon("search"),
			h("input", { id: "search", "aria-label": "Search or go to a path", placeholder: "Search or go to a path",
				...VERBATIM, "aria-keyshortcuts": "/" }),
			h("kbd", { "aria-hidden": true }, "/")),
		h("div", { class: "widgets" }, state.widgets.map((view) => view())),
		Button({ kind: "quiet account", icon: "user", onclick: openAccount },
			h("span", { class: "wide" }, session.token?.meta?.username ?? session.token?.display_name),
			session.expiresAt > 0 &&
				h("span", { class: remaining < 300 ? "wide warning" : "wide muted" }, `${formatSpan(Math.max(remaining, 0))} left`)),
		Button({ kind: "quiet", icon: "logout", label: "Log out", onclick: logOut }),
	];
}

function openAccount() {
	const { display_name: name, policies, identity_policies: inherited, path, accessor, renewable } = session.token;
	openDialog("Your token", (close) => h("div", { class: "stack tight" },
		Properties([
			["Name", name],
			["Policies", [...policies, ...(inherited ?? [])].join(", ")],
			["Expires", session.expiresAt ? Time(session.expiresAt) : "Never"],
			["Created by", h("code", null, path)],
			accessor && ["Accessor", h("code", null, accessor)],
		]),
		h("div", { class: "actions" },
			Button({ icon: "copy", onclick: () => copyText(getToken(), "your token").then(close) }, "Copy token"),
			renewable && Button({ icon: "clock", onclick: reportErrors(renew) }, "Renew"))));
}
