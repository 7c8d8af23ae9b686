// The filter expression that selects the events of a KV folder. This module does no I/O.

/** @typedef {{mount: string, isVersioned: boolean, name: string}} Folder `name` is empty or ends with a slash. */

const SECTIONS = "(data|metadata)/";
// A large mount has a single event without a path when it is disabled or moved.
const UNMOUNT = "operation == unmount and data_path is empty";
const FILTER = /^source_plugin_mount == ("[^"]*") and \(data_path matches ("[^"]*") or [^)]*\)(?: and \((.*)\))?$/s;

const escapePattern = (text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
// A string of a filter ends at its first quote, even after a backslash.
const quote = (text) => JSON.stringify(text).replace(/\\./g, (escaped) => (escaped === '\\"' ? "\\u0022" : escaped));

/** Return the filter for the events of `folder`, if that is not null, which also match the filter `rest`. */
export function buildFilter(/** @type {Folder | null} */ folder, /** @type {string} */ rest) {
	if (!folder) return rest;
	const pattern = `^${escapePattern(folder.mount)}${folder.isVersioned ? SECTIONS : ""}${escapePattern(folder.name)}`;
	const own = `source_plugin_mount == ${quote(folder.mount)} and (data_path matches ${quote(pattern)} or ${UNMOUNT})`;
	return rest ? `${own} and (${rest})` : own;
}

/**
 * Reverse `buildFilter`. Any other filter has no folder.
 * @type {(filter: string) => {folder: Folder | null, rest: string}}
 */
export function parseFilter(filter) {
	const [, quotedMount, quotedPattern, rest = ""] = filter.match(FILTER) ?? [];
	if (quotedMount) {
		const parseString = (text) => JSON.parse(text.replace(/\p{Cc}/gu, "")); // the server accepts control characters
		const mount = parseString(quotedMount);
		const tail = parseString(quotedPattern).slice(1 + escapePattern(mount).length);
		const isVersioned = tail.startsWith(SECTIONS);
		const folder = { mount, isVersioned, name: tail.slice(isVersioned ? SECTIONS.length : 0).replace(/\\(.)/g, "$1") };
		if (buildFilter(folder, rest) === filter) return { folder, rest };
	}
	return { folder: null, rest: filter };
}
