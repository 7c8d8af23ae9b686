// Routes. A route is a CLI path with parameters, kept in the URL's fragment, which never reaches a server or proxy.

/** Encode each segment of a path for a URL. */
export const encodePath = (path) => path.split("/").map(encodeURIComponent).join("/");

function decodePath(text) {
	try {
		return decodeURIComponent(text);
	} catch {
		return text; // a stray percent sign, typed by hand
	}
}

/** Parse a fragment such as `#secret/db?version=2` into `{path, query}`. */
export function parseRoute(fragment) {
	const [, path, query] = fragment.match(/^#?\/*([^?]*)\??(.*)$/s);
	return { path: decodePath(path), query: Object.fromEntries(new URLSearchParams(query)) };
}

/** Format a fragment. Empty parameters are omitted. */
export function formatRoute(path, query = {}) {
	const parameters = new URLSearchParams(Object.entries(query).filter(([, value]) => value != null && value !== ""));
	return `#${encodePath(path)}${parameters.size ? `?${parameters}` : ""}`;
}

/** @type {[RegExp, (...groups: string[]) => string][]} */
const VAULT_ROUTES = [
	[/^secrets(?:-engines)?\/([^/]+)\/(?:kv\/)?list(?:\/(.*))?$/, (mount, folder = "") => `${mount}/${folder}`],
	[/^secrets(?:-engines)?\/([^/]+)\/(?:show\/(.+)|kv\/([^/]+))/, (mount, v1, v2) => `${mount}/${v1 ?? v2}`],
	[/^secrets(?:-engines)?\/([^/]+)/, (mount) => `${mount}/`],
	[/^policies/, () => "sys/policies/acl/"],
	[/^policy\/acl\/([^/]+)/, (name) => `sys/policies/acl/${name}`],
];

/** Translate the path of a bookmark from Vault's UI, below `/ui/vault/`, to a route's path. */
export function translateVaultPath(path) {
	const [pattern, build] = VAULT_ROUTES.find(([candidate]) => candidate.test(path)) ?? [];
	return pattern ? decodePath(build(...path.match(pattern).slice(1))) : "";
}

/** Replace the URL of Vault's login page with its `redirect_to`, if that is a page of this UI. */
export function followLoginRedirect() {
	const { redirect_to = "", ...query } = Object.fromEntries(new URLSearchParams(location.search));
	const page = redirect_to.match(/^(?:\/ui)?(\/vault\/.*)/)?.[1];
	if (!page || !/^\/ui\/vault\/auth\/?$/.test(location.pathname)) return;
	const url = new URL(`/ui${page}`, location.origin);
	url.search = String(new URLSearchParams({ ...query, ...Object.fromEntries(url.searchParams) }));
	if (url.pathname.startsWith("/ui/vault/")) history.replaceState(null, "", url);
}

export const currentRoute = () => parseRoute(location.hash);
export const currentNamespace = () => currentRoute().query.namespace?.replace(/^\/|\/$/g, "") ?? "";

/** Change the current route's namespace without opening the route. */
export function setNamespace(namespace) {
	const { path, query } = currentRoute();
	history.replaceState(history.state, "", formatRoute(path, { ...query, namespace }));
}

/** Return the link to a route in the current namespace. */
export const link = (path, query) => formatRoute(path, { namespace: currentNamespace(), ...query });

/** Open a route. Opening the current route loads its data again. */
export function navigate(path, query) {
	const target = link(path, query);
	if (target === (location.hash || "#")) reload();
	else location.hash = target;
}

/** Load the current page's data again. */
export const reload = () => dispatchEvent(new Event("hashchange"));
