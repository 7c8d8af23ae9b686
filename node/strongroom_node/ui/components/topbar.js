// The top bar: the namespace, the search box, widgets of pages, and the account.

import { getToken } from "../api.js";
import { catalog } from "../catalog.js";
import { formatRelative, formatRoundedSpan } from "../format.js";
import { h } from "../render.js";
import { currentNamespace, link, navigate } from "../router.js";
import { logOut, renew, session } from "../session.js";
import { currentTheme, setTheme, THEMES } from "../theme.js";
import { Button, Field, Options } from "./basics.js";
import { openDialog } from "./dialog.js";
import { Time } from "./page.js";
import { SearchBox } from "./search_box.js";
import { announce, copyText, reportErrors } from "./status.js";
import { Properties } from "./table.js";

const EXPIRY_NOTICE_SECONDS = 900;
const EXPIRY_WARNING_SECONDS = 300;

function NamespacePicker() {
	const value = currentNamespace();
	const paths = [...new Set([...catalog.namespaces, value])];
	const onchange = (event) => navigate("", { namespace: event.target.value });
	return (
		paths.some(Boolean) &&
		h(
			"select",
			{ class: "namespace", "aria-label": "Namespace", title: "Namespace", value, onchange },
			Options(paths.map((path) => [path, path || "root"])),
		)
	);
}

export function TopBar({ isMenuOpen, toggleMenu, widgets }) {
	const remaining = (session.expiresAt - Date.now()) / 1000;
	return h(
		"header",
		{ class: "topbar" },
		h("button", { class: "button skip", onclick: () => document.querySelector("h1")?.focus() }, "Skip to content"),
		Button({
			kind: "quiet menu",
			icon: "menu",
			label: "Menu",
			"aria-expanded": isMenuOpen,
			"aria-controls": "sidebar",
			onclick: toggleMenu,
		}),
		NamespacePicker(),
		SearchBox(),
		h(
			"div",
			{ class: "widgets" },
			widgets.map((view) => view()),
		),
		Button(
			{ kind: "quiet account", icon: "user", onclick: openAccount },
			h(
				"span",
				{ class: "wide" },
				session.token?.meta?.username ?? session.token?.meta?.email ?? session.token?.display_name,
			),
			session.expiresAt > 0 &&
				remaining < EXPIRY_NOTICE_SECONDS &&
				h(
					"span",
					{ class: remaining < EXPIRY_WARNING_SECONDS ? "wide warning" : "wide muted" },
					`Session ends in ${formatRoundedSpan(Math.max(remaining, 0))}`,
				),
		),
		Button({ kind: "quiet", icon: "logout", label: "Log out", onclick: logOut }),
	);
}

/** Renew the caller's token, and report its new expiry. */
export async function renewToken() {
	await renew();
	announce(`Your token expires ${formatRelative(session.expiresAt)}.`);
}

function openAccount() {
	const { display_name: name, policies, identity_policies: inherited, path, accessor, renewable } = session.token;
	openDialog("Your token", (close) =>
		h(
			"div",
			{ class: "stack tight" },
			Properties([
				["Name", name],
				["Policies", [...policies, ...(inherited ?? [])].join(", ")],
				["Expires", session.expiresAt ? Time(session.expiresAt) : "Never"],
				["Created by", h("code", null, path)],
				accessor && ["Accessor", h("code", null, accessor)],
				["Server", [session.seal?.cluster_name, session.seal?.version].filter(Boolean).join(", ")],
			]),
			Field(
				{
					id: "theme",
					label: "Theme",
					tag: "select",
					value: currentTheme(),
					onchange: (event) => setTheme(event.target.value),
				},
				Options(THEMES),
			),
			h(
				"div",
				{ class: "actions" },
				Button({ icon: "user", href: link("auth/token/lookup-self"), onclick: () => close() }, "Password and MFA"),
				Button({ icon: "copy", onclick: () => copyText(getToken(), "your token").then(close) }, "Copy token"),
				renewable && Button({ icon: "clock", onclick: reportErrors(() => renewToken().finally(close)) }, "Renew"),
			),
		),
	);
}
