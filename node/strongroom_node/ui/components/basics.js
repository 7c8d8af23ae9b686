// Icons, buttons, fields and notices: the components that the login needs too.

import { h } from "../render.js";

/** @import { Content } from "../render.js" */

const circle = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;
const RING = circle(12, 12, 9);
const EYE = `M2 12c5-9 15-9 20 0-5 9-15 9-20 0${circle(12, 12, 3)}`;
const ICONS = {
	logo: `${circle(12, 12, 4.5)}M12 3.5v4M12 16.5v4M3.5 12h4M16.5 12h4`,
	home: "M4 11l8-7 8 7v9h-5v-6H9v6H4z",
	key: `${circle(8, 15, 4)}M11 12l9-8M16 8l3 3`,
	lock: "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3",
	folder: "M3 6h6l2 2h10v11H3z",
	file: "M6 3h8l4 4v14H6zM9 12h6M9 16h6",
	database: "M5 6c0-4 14-4 14 0s-14 4-14 0v12c0 4 14 4 14 0V6M5 12c0 4 14 4 14 0",
	certificate: `${circle(12, 9, 5.5)}M9 14l-1 7 4-2 4 2-1-7`,
	cloud: "M7 18a4 4 0 0 1 0-8 5.5 5.5 0 0 1 10.5 1A3.5 3.5 0 0 1 17 18z",
	terminal: "M3 5h18v14H3zM7 10l3 2-3 2M12 15h5",
	clock: `${RING}M12 7v5l3 2`,
	swap: "M4 8h15l-4-4M20 16H5l4 4",
	box: "M4 8l8-4 8 4v9l-8 4-8-4zM4 8l8 4 8-4M12 12v9",
	user: `${circle(12, 8, 4)}M4 21c1-8 15-8 16 0`,
	group: `${circle(9, 8, 3.5)}M2 20c1-7 13-7 14 0M16 5a3.5 3.5 0 0 1 0 6.5M18 15c2 1 3.5 2.5 4 5`,
	shield: "M12 3l8 3c0 8-2 12-8 15-6-3-8-7-8-15z",
	cluster: `${circle(12, 5, 2.5)}${circle(5, 18, 2.5)}${circle(19, 18, 2.5)}M11 8l-5 8M13 8l5 8M8 18h8`,
	chart: "M4 4v16h16M9 16v-5M14 16V7M19 16v-7",
	archive: "M3 5h18v4H3zM5 9v11h14V9M10 13h4",
	settings: `M4 7h9M19 7h1M4 17h1M11 17h9${circle(16, 7, 2.5)}${circle(8, 17, 2.5)}`,
	search: `${circle(11, 11, 6)}M16 16l5 5`,
	eye: EYE,
	hide: `${EYE}M4 4l16 16`,
	copy: "M9 9h11v11H9zM5 15H4V4h11v1",
	edit: "M4 20l1-5L16 4l4 4L9 19zM14 6l4 4",
	trash: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13",
	undo: "M8 5l-4 4 4 4M4 9h11a5 5 0 0 1 0 10h-5",
	download: "M12 4v11M7 11l5 5 5-5M5 20h14",
	logout: "M10 4H5v16h5M10 12h10M16 8l4 4-4 4",
	link: "M10 14l4-4M8 11l-3 3a3.5 3.5 0 0 0 5 5l3-3M16 13l3-3a3.5 3.5 0 0 0-5-5l-3 3",
	dice: "M6 3h12a3 3 0 0 1 3 3v12a3 3 0 0 1-3 3H6a3 3 0 0 1-3-3V6a3 3 0 0 1 3-3zM7.5 7.5h1v1h-1zM11.5 11.5h1v1h-1zM15.5 15.5h1v1h-1z",
	pin: "M9 4h6l-1 6 4 4H6l4-4zM12 14v7",
	plus: "M12 5v14M5 12h14",
	close: "M6 6l12 12M18 6L6 18",
	menu: "M4 7h16M4 12h16M4 17h16",
	next: "M9 6l6 6-6 6",
	ok: `${RING}M8 12l3 3 5-6`,
	info: `${RING}M12 11v5M12 8v.1`,
	help: `${RING}M9 10c0-4 6-4 6 0 0 2-3 2-3 4M12 17v.1`,
	warning: "M12 4l10 16H2zM12 10v4M12 17v.1",
	danger: `${RING}M12 7v6M12 16v.1`,
};

export const Icon = (name) =>
	h("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": true }, h("path", { d: ICONS[name] ?? ICONS.box }));

export const Brand = () => h("span", { class: "brand" }, h("span", { class: "logo" }, Icon("logo")), "Strongroom");

/**
 * Draw a button, or with `href` a link. `kind` is `primary`, `danger` or `quiet`. Without text, give a `label`.
 * @param {{kind?: string, icon?: string, label?: string, busy?: boolean, [attribute: string]: any}} options
 */
export function Button({ kind = "", icon, label, busy, ...props }, ...text) {
	const tag = props.href ? "a" : "button";
	const common = { class: `button ${kind} ${text.length ? "" : "square"}`, "aria-label": label, title: label };
	// A busy button stays enabled, because disabling it would drop the keyboard focus.
	const state = busy ? { "aria-disabled": true, onclick: (event) => event.preventDefault() } : {};
	return h(tag, { type: props.href ? null : "button", ...common, ...props, ...state }, icon && Icon(icon), text);
}

/** Draw a status. `tone` is `ok`, `warning`, `danger`, `info` or empty. */
export const Badge = (tone, text) => h("span", { class: `badge ${tone}` }, tone && Icon(tone), text);

export const Muted = (/** @type {Content} */ text) => h("span", { class: "muted" }, text);

export const Notice = (tone, ...content) =>
	h("div", { class: `notice ${tone}`, role: tone === "danger" ? "alert" : null }, Icon(tone), h("div", null, content));

/** Stops the browser from completing or correcting what is typed. */
export const VERBATIM = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };

/**
 * Draw a control with its label above, and its error and help below. Other properties go to the control.
 * @param {{id: string, label: Content, help?: Content, error?: Content, tag?: string, [attribute: string]: any}} options
 */
export function Field({ id, label, help, error, tag = "input", ...props }, ...children) {
	const described = [error && `${id}-error`, help && `${id}-help`].filter(Boolean).join(" ");
	const aria = { "aria-invalid": error ? true : null, "aria-describedby": described || null };
	return h(
		"div",
		{ class: props.type === "checkbox" ? "field checkbox" : "field", key: id },
		h("label", { for: id }, label),
		h(tag, { id, ...VERBATIM, ...aria, ...props }, children),
		error && h("p", { class: "error", id: `${id}-error`, role: "alert" }, error),
		help && h("p", { class: "help", id: `${id}-help` }, help),
	);
}

/** Draw the options of a `select` from values or `[value, text]` pairs. */
export const Options = (choices) =>
	choices.map((choice) => [choice].flat()).map(([value, text]) => h("option", { value }, text ?? value));

/** Draw a page without navigation, such as the login. */
export const Standalone = (title, ...content) =>
	h("main", { class: "standalone" }, Brand(), h("div", { class: "card" }, h("h1", null, title), content));

export const focus = (element) => element.focus();
