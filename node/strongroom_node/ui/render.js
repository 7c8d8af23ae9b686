// A small virtual DOM. Views are functions of plain state, and the whole page is redrawn after every event.
// Strings only ever become text nodes or attribute values, so nothing that users write is parsed as markup.

import { addJob } from "./jobs.js";

/** @typedef {{tag: string, props: Record<string, any>, children: Content[]}} Description */
/** @typedef {Description | string | number | boolean | null | undefined | unknown[]} Content */

const SVG = "http://www.w3.org/2000/svg";
// Set as properties, never as attributes: a typed secret must not appear in the serialized document.
const LIVE_PROPERTIES = ["value", "checked"];
const rendered = new WeakMap();
let root = null;
let isScheduled = false;

/**
 * Describe an element. Besides attributes, `props` may have event handlers (`onclick`), a `key` that identifies the
 * element among its siblings, a `style` object, and `oncreate`, which receives the element once it is in the document.
 */
export function h(tag, props, ...children) {
	return { tag, props: props ?? {}, children };
}

/** Make the children of `parent` match `content`, preserving focus, selection and typed text. */
export function render(content, parent) {
	const focused = /** @type {HTMLElement} */ (document.activeElement);
	const created = [];
	patchChildren(parent, [content], created);
	// Moving an element blurs it.
	if (focused?.isConnected && document.activeElement === document.body) focused.focus({ preventScroll: true });
	for (const element of created) rendered.get(element).props.oncreate(element);
}

/** Draw `view` in `parent`, now and after every `redraw`. */
export function mount(view, parent) {
	root = { view, parent };
	render(view(), parent);
}

/** Redraw soon. Event handlers need not call this, even asynchronous ones; timers do. */
export function redraw() {
	if (isScheduled || !root) return;
	isScheduled = true;
	queueMicrotask(() => {
		isScheduled = false;
		render(root.view(), root.parent);
	});
}

function patchChildren(parent, children, created) {
	const keyed = new Map();
	const unkeyed = [];
	for (const node of parent.childNodes) {
		const key = rendered.get(node)?.props.key;
		if (key === undefined) unkeyed.push(node);
		else keyed.set(key, node);
	}
	let position = 0;
	const nodes = children.flat(Infinity).map((child) => {
		const key = child?.props?.key;
		const previous = key === undefined ? unkeyed[position++] : keyed.get(key);
		keyed.delete(key);
		return child?.tag ? patchElement(previous, child, parent, created) : patchText(previous, child);
	});
	const wanted = new Set(nodes);
	for (const node of [...parent.childNodes]) if (!wanted.has(node)) node.remove();
	let next = parent.firstChild;
	for (const node of nodes) {
		if (node === next) next = next.nextSibling;
		else parent.insertBefore(node, next);
	}
}

// An absent child becomes an empty text node, so that its siblings keep their positions.
function patchText(node, child) {
	const text = child == null || typeof child === "boolean" ? "" : String(child);
	if (node?.nodeType !== Node.TEXT_NODE) return document.createTextNode(text);
	if (node.data !== text) node.data = text;
	return node;
}

function patchElement(previous, description, parent, created) {
	const { tag, props, children } = description;
	let element = previous;
	if (rendered.get(element)?.tag !== tag) {
		const isSVG = tag === "svg" || parent.namespaceURI === SVG;
		element = isSVG ? document.createElementNS(SVG, tag) : document.createElement(tag);
		if (props.oncreate) created.push(element);
	}
	const before = rendered.get(element)?.props ?? {};
	rendered.set(element, description);
	for (const name in { ...before, ...props }) {
		if (before[name] !== props[name]) setProperty(element, name, props[name]);
	}
	patchChildren(element, children, created);
	for (const name of LIVE_PROPERTIES) {
		if (props[name] !== undefined && (element[name] !== props[name] || tag === "option")) element[name] = props[name];
	}
	return element;
}

function setProperty(element, name, value) {
	if (name === "key" || name === "oncreate" || LIVE_PROPERTIES.includes(name)) return;
	if (name.startsWith("on")) element.addEventListener(name.slice(2), dispatch);
	else if (name === "style") for (const key in value) element.style.setProperty(key, value[key]);
	else if (value == null || (value === false && !name.startsWith("aria-"))) element.removeAttribute(name);
	else element.setAttribute(name, value === true && !name.startsWith("aria-") ? "" : value);
}

// One choice fires `click`, `input` and `change`. A redraw between them would reset the control before `onchange` reads it.
const precedesChange = ({ type, target }) =>
	(type === "click" || type === "input") && target.matches('select, [type="checkbox"], [type="radio"]');

function dispatch(event) {
	if (event.type === "submit") event.preventDefault();
	const result = rendered.get(event.currentTarget).props[`on${event.type}`]?.(event);
	if (precedesChange(event)) setTimeout(redraw);
	else redraw();
	if (!(result instanceof Promise)) return;
	addJob(result);
	result.finally(redraw);
}
