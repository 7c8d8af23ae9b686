// The behavior of a page: the search box, the menu on a phone, links to headings, and buttons that copy code.

const RESULTS_MAX = 12;
const EXCERPT_CHARACTERS = 170;

const root = document.documentElement.dataset.root;
const input = document.querySelector("input");
const results = document.getElementById("results");
const menu = document.getElementById("menu");
let loading;

function create(tag, properties, ...children) {
	const element = Object.assign(document.createElement(tag), properties);
	element.append(...children);
	return element;
}

/** Load the index on first use, because it is larger than all other files of a page together. */
function loadSearch() {
	loading ??= new Promise((onload, onerror) => {
		document.head.append(create("script", { src: `${root}assets/index.js`, onload, onerror }));
	}).then(
		() => globalThis.createSearch(globalThis.manualSections),
		() => {
			loading = undefined;
		},
	);
	return loading;
}

function Excerpt(text, query) {
	const words = query.match(/[\p{L}\p{N}_]{3,}/gu) ?? [];
	const pattern = new RegExp(`(${words.join("|") || "$^"})`, "iu");
	const phraseOffset = text.toLowerCase().indexOf(query.toLowerCase());
	const offset = phraseOffset < 0 ? text.search(pattern) : phraseOffset;
	const start = text.lastIndexOf(" ", offset - EXCERPT_CHARACTERS / 4) + 1;
	const parts = text.slice(start, start + EXCERPT_CHARACTERS).split(pattern);
	const marked = parts.map((part, index) => (index % 2 ? create("mark", {}, part) : part));
	return create("small", {}, start ? "… " : "", ...marked, start + EXCERPT_CHARACTERS < text.length ? " …" : "");
}

async function showResults() {
	const search = await loadSearch();
	const query = input.value.trim();
	const links = [];
	for (const { url, page, title, text } of search?.(query) ?? []) {
		const heading = create("b", {}, page === title ? page : `${page} › ${title}`);
		if (links.push(create("a", { href: root + url }, heading, Excerpt(text, query))) === RESULTS_MAX) break;
	}
	const message = search ? "No page matches." : "The search index could not be loaded.";
	results.replaceChildren(...(links.length ? links : [create("p", {}, message)]));
	results.hidden = !query;
}

input.addEventListener("focus", showResults);
input.addEventListener("input", showResults);
document.addEventListener("click", (event) => {
	if (event.target !== input) results.hidden = true;
});
document.addEventListener("keydown", (event) => {
	const stops = [input, ...results.querySelectorAll("a")];
	const index = stops.indexOf(document.activeElement);
	if (event.key === "/" && index < 0) input.select();
	else if (index < 0 || results.hidden) return;
	else if (event.key === "Escape") results.hidden = true;
	else if (event.key === "ArrowDown") stops[index + 1]?.focus();
	else if (event.key === "ArrowUp") stops[index - 1]?.focus();
	else if (event.key === "Enter" && index === 0) stops[1]?.click();
	else return;
	event.preventDefault();
});

menu.addEventListener("click", () => {
	menu.ariaExpanded = String(document.body.classList.toggle("has-menu"));
});

for (const heading of document.querySelectorAll("main :is(h2, h3)")) {
	heading.append(create("a", { href: `#${heading.id}`, className: "anchor", ariaLabel: "Link to this section" }));
}

for (const block of document.querySelectorAll("main pre")) {
	const button = create("button", { type: "button" }, "Copy");
	button.addEventListener("click", () => {
		// The Clipboard API is denied to a page without an origin.
		getSelection().selectAllChildren(block.firstChild);
		if (document.execCommand("copy")) button.textContent = "Copied";
	});
	button.addEventListener("blur", () => button.replaceChildren("Copy"));
	const frame = create("div", { className: "code" });
	block.replaceWith(frame);
	frame.append(block, button);
}
