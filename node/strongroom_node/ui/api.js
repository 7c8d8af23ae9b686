// Every request to the server, and its errors.

import { currentNamespace, encodePath } from "./router.js";

const TIMEOUT_MS = 95_000; // just above the server's default max_request_duration
const CAPABILITY_PATHS_MAX = 1000;
let token = "";

/** Emits `error` with the APIError as `detail`, so that the session notices an expired token or a sealed node. */
export const events = new EventTarget();
export const getToken = () => token;
export const setToken = (value) => (token = value);

/** A failed request. `status` is 0 if the server was unreachable. */
export class APIError extends Error {
	constructor(status, message, request, body) {
		super(message);
		this.status = status;
		this.request = request;
		this.body = body;
	}
}

/**
 * Parse JSON, and keep the source text of integers beyond 2^53. With `isExact`, keep that of every number that would be
 * written back differently, such as `1.10`: templates render a number's text. Such a number is a `JSON.rawJSON` object.
 */
export function parseJSON(text, isExact = false) {
	if (!JSON.rawJSON || !(isExact || /\d{16}/.test(text))) return JSON.parse(text);
	const isAltered = (value, source) =>
		isExact
			? typeof value === "number" && String(value) !== source
			: Number.isInteger(value) && !Number.isSafeInteger(value);
	return JSON.parse(text, (_, value, { source }) => (isAltered(value, source) ? JSON.rawJSON(source) : value));
}

/** Return the URL of a request, from `/v1/` on. */
export function formatURL({ method, path, query }) {
	const entries = Object.entries({ ...query, list: method === "LIST" || null });
	const parameters = new URLSearchParams(entries.filter(([, value]) => value != null && value !== ""));
	return `/v1/${encodePath(path)}${parameters.size ? `?${parameters}` : ""}`;
}

/**
 * Send `{method, path, query, body, signal, namespace, wrapTTL, isExact}` and return the response body: `{}` if it is empty,
 * and null if a read or list finds nothing. A response with a user's data needs `isExact` (see `parseJSON`). Throws APIError.
 */
export async function send(request) {
	const { method, path, body, signal } = request;
	// The browser would resolve these segments, and send the request to another path.
	if (/(^|\/)\.\.?(\/|$)/.test(path)) throw new APIError(400, "A path cannot have . or .. as a segment.", request);
	const isRead = method === "GET" || method === "LIST";
	const headers = {
		"X-Vault-Request": "true",
		"X-Vault-Token": request.token ?? token,
		"X-Vault-Namespace": request.namespace ?? currentNamespace(),
		"X-Vault-Wrap-TTL": request.wrapTTL,
		"Content-Type": body && "application/json",
		Prefer: isRead && "not-found=200", // browsers log every 404 as an error, even for an empty list
	};
	let response, text;
	try {
		response = await fetch(formatURL(request), {
			method: isRead ? "GET" : method,
			headers: Object.entries(headers).filter(([, value]) => value),
			body: body && JSON.stringify(body),
			signal: AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), signal].filter(Boolean)),
		});
		text = await response.text();
	} catch (error) {
		if (signal?.aborted) throw error;
		const outcome = isRead ? "" : " The request may or may not have been applied.";
		throw new APIError(0, `The server is unreachable.${outcome}`, request);
	}
	const decoded = decodeResponse(request, response, text, isRead);
	if (response.headers.has("X-Strongroom-Approval")) await rejectPendingRequest(request, decoded.wrap_info);
	return decoded;
}

/** Withdraw a request that a control group holds back, and throw: a page would take its 200 for success. */
async function rejectPendingRequest(request, { accessor }) {
	const withdrawal = { ...request, method: "POST", path: "sys/control-group/deny", query: {}, body: { accessor } };
	await send(withdrawal).catch(() => {}); // a request that is left behind only expires
	const message = "This request needs approval and has not run. Send it with the CLI and -wait-for-approval.";
	throw new APIError(400, message, request);
}

function decodeResponse(request, response, text, isRead) {
	const status = response.headers.has("Preference-Applied") ? 404 : response.status;
	const isJSON = response.headers.get("Content-Type")?.includes("json");
	const body = text && isJSON ? parseJSON(text, request.isExact) : text ? { data: { text } } : {};
	if (status < 300) return body;
	// The 404 for a deleted version of a secret still describes that version.
	if (status === 404 && isRead && body.errors?.[0] !== "namespace not found")
		return Object.keys(body.data ?? {}).length ? body : null;
	const message = body.errors?.join("\n") || body.error_description || body.data?.error || `HTTP status ${status}`;
	const error = new APIError(status, message.replace(/^\d+ errors? occurred:|\t\* /g, "").trim(), request, body);
	if (request.token === undefined) events.dispatchEvent(new CustomEvent("error", { detail: error }));
	throw error;
}

/** Return the `data` of a path, or null if it does not exist. */
export async function read(path, query, signal) {
	const body = await send({ method: "GET", path, query, signal });
	return body && (body.data ?? body);
}

/** Return `{keys, key_info}` of a path. `query` may have `after` and `limit`. */
export async function list(path, query, signal) {
	return { keys: [], key_info: {}, ...(await send({ method: "LIST", path, query, signal }))?.data };
}

export const write = (path, body = {}, signal) => send({ method: "POST", path, body, signal });
export const remove = (path) => send({ method: "DELETE", path });

/**
 * Look up the token's capabilities on `paths`, and return `can(path, ...capabilities)`, which requires all of them.
 * The path of a list ends with a slash. If the token may not look them up, the server decides on each request.
 */
export async function loadCapabilities(paths) {
	const granted = new Map();
	const unique = [...new Set(paths)];
	try {
		for (let start = 0; start < unique.length; start += CAPABILITY_PATHS_MAX) {
			const { data } = await write("sys/capabilities-self", {
				paths: unique.slice(start, start + CAPABILITY_PATHS_MAX),
			});
			for (const [path, capabilities] of Object.entries(data)) granted.set(path, capabilities);
		}
	} catch (error) {
		if (error.status === 403) return () => true;
		throw error;
	}
	return (path, ...needed) => {
		const capabilities = granted.get(path.trim()) ?? []; // the server trims each path
		return capabilities.includes("root") || needed.every((capability) => capabilities.includes(capability));
	};
}
