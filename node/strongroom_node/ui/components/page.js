// The parts of a page: its header with breadcrumbs and "Copy as", sections, and the empty and failed states.

import { ApprovalError, MFA_REQUIRED } from "../api.js";
import { formatCLI, formatCurl, formatPolicy, OPERATIONS, VERBS } from "../copy_as.js";
import { formatRelative, formatTime, shortenUUIDs } from "../format.js";
import { isAvailable } from "../pages/registry.js";
import { h } from "../render.js";
import { currentNamespace, link, reload } from "../router.js";
import { Button, Field, Icon, Notice, Options } from "./basics.js";
import { openDialog } from "./dialog.js";
import { copyText } from "./status.js";

/** @import { Content } from "../render.js" */

/**
 * Draw a page. `crumbs` are `[text, path, query]` entries that together spell the CLI path. `requests` returns the requests
 * that "Copy as" offers (see copy_as.js), each with a `label`.
 * @param {{title: string, summary?: Content, badge?: Content, crumbs?: any[][], actions?: Content, requests?: () => object[], tabs?: object[]}} options
 */
export function Page({ title, summary, badge, crumbs, actions, requests, tabs }, ...content) {
	document.title = `${title} · Strongroom`;
	return [
		h(
			"div",
			{ class: "page-header" },
			crumbs && Breadcrumbs(crumbs),
			h(
				"div",
				{ class: "title" },
				h("div", null, h("h1", { tabindex: -1 }, title), badge),
				h(
					"div",
					{ class: "actions" },
					requests &&
						Button(
							{ icon: "terminal", onclick: () => openCopyAs(requests()) },
							h("span", { class: "wide" }, "Copy as"),
						),
					actions,
				),
			),
			summary && h("p", { class: "muted" }, summary),
			tabs && Tabs(tabs),
		),
		h("div", { class: "stack" }, content),
	];
}

/** Split a path into crumbs. The first is `base`, such as the mount. */
export function splitCrumbs(base, path) {
	let prefix = base;
	const segments = path.slice(base.length).match(/[^/]+\/?|\//g) ?? [];
	return [[base, base], ...segments.map((segment) => [segment, (prefix += segment)])];
}

function Breadcrumbs(crumbs) {
	const path = crumbs.map(([text]) => text).join("");
	return h(
		"nav",
		{ class: "crumbs", "aria-label": "Path" },
		h(
			"span",
			null,
			crumbs.map(([text, target, query]) =>
				h(target ? "a" : "span", { href: target ? link(target, query) : null }, shortenUUIDs(text)),
			),
		),
		Button({ kind: "quiet", icon: "copy", label: "Copy path", onclick: () => copyText(path, "the path") }),
	);
}

/** Draw links to the views of a page, from `{text, href, isCurrent}`. */
export const Tabs = (tabs) =>
	h(
		"nav",
		{ class: "tabs", "aria-label": "Views" },
		tabs
			.filter(Boolean)
			.map(({ text, href, isCurrent }) => h("a", { href, "aria-current": isCurrent ? "page" : null }, text)),
	);

/** @param {{title: Content, actions?: Content}} options */
export const Section = ({ title, actions }, ...content) =>
	h(
		"section",
		{ class: "stack tight" },
		h("div", { class: "title" }, h("h2", null, title), h("div", { class: "actions" }, actions)),
		content,
	);

/** Draw a relative time, with the exact one as its tooltip. */
export const Time = (time) =>
	h("time", { datetime: new Date(time).toISOString(), title: formatTime(time) }, formatRelative(time));

/** Draw text that is not secret, such as a command, with a button that copies it. */
export const CodeBlock = (text, what, preProps = null) =>
	h(
		"div",
		{ class: "code" },
		h("pre", preProps, text),
		Button({ kind: "quiet", icon: "copy", label: `Copy ${what}`, onclick: () => copyText(text, what) }),
	);

const NoRule = () =>
	Notice(
		"warning",
		"No rule can match only this path, because a policy would read part of it as a wildcard or a template.",
	);

/** Show requests as commands, or as their `snippet` of code. */
export function openCopyAs(candidates, title = "Copy as") {
	const requests = candidates.filter(Boolean);
	const namespace = currentNamespace();
	let index = 0;
	const Block = (title, text) =>
		h("div", { class: "field" }, h("h3", null, title), text ? CodeBlock(text, title) : NoRule());
	openDialog(title, () =>
		h(
			"div",
			{ class: "stack tight" },
			requests.length > 1 &&
				Field(
					{
						id: "copy-request",
						label: requests[0].snippet ? "Read it with" : "Operation",
						tag: "select",
						value: String(index),
						onchange: (event) => (index = Number(event.target.value)),
					},
					Options(requests.map(({ label }, number) => [String(number), label])),
				),
			requests[index].warning && Notice("warning", requests[index].warning),
			requests[index].snippet
				? Block(requests[index].label, requests[index].snippet)
				: [
						Block("CLI command", formatCLI(requests[index], namespace)),
						Block("curl command", formatCurl(requests[index], location.origin, namespace)),
					],
			Block("Policy rule", formatPolicy(requests[index])),
			requests[index].secrets?.length > 0 &&
				h(
					"p",
					{ class: "help" },
					"Secret values are left out. Replace each <placeholder>; the CLI reads a value of “-” from standard input.",
				),
		),
	);
}

/**
 * Say what belongs in an empty list. `command` is the CLI command that creates the first entry.
 * @param {{icon?: string, title: Content, text?: Content, action?: Content, command?: string}} options
 */
export const Empty = ({ icon = "box", title, text, action, command }) =>
	h(
		"div",
		{ class: "empty" },
		Icon(icon),
		h("h2", null, title),
		text && h("p", { class: "muted" }, text),
		action,
		command && CodeBlock(command, "command"),
	);

/** Draw a link to the explanation of a denied request, if the server can explain it. */
export function WhyDenied({ status, request }) {
	if (status !== 403 || !request || !isAvailable("denied")) return null;
	const query = { path: request.path, operation: VERBS[request.method] };
	return h("a", { href: link("sys/explain", query) }, "Why was this denied?");
}

/** Draw a failure to load. No permission, an unreachable server and other errors each look different. */
export function Failure(error, hint) {
	if (error.status === 403 && MFA_REQUIRED.test(error.message)) {
		const action = Button({ onclick: reload }, "Try again");
		return Empty({ icon: "lock", title: "Not verified", text: "This page needs a second factor.", action });
	}
	if (error.status === 403) {
		const { method, path } = error.request;
		const text = ["Your token may not ", OPERATIONS[method], " ", h("code", null, path), ".", hint];
		return Empty({ icon: "lock", title: "Permission denied", text, action: WhyDenied(error) });
	}
	if (error instanceof ApprovalError) {
		const action = Button({ onclick: reload }, "Request again");
		return Empty({ icon: "lock", title: "Not approved", text: error.message, action });
	}
	const [icon, title] = error.status === 0 ? ["cloud", "No connection"] : ["warning", "This page failed to load"];
	return Empty({ icon, title, text: error.message, action: Button({ onclick: reload }, "Retry") });
}

export const Placeholder = () =>
	h(
		"div",
		{ class: "placeholder", "aria-busy": true },
		[0, 1, 2, 3, 4].map(() => h("div")),
	);
