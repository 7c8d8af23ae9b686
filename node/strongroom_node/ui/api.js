// Every request to the server, its errors and its warnings.

import { mapConcurrently } from "./concurrency.js";
import { getJobContext } from "./jobs.js";
import { currentNamespace, encodePath } from "./router.js";
import { addWarnings } from "./warnings.js";

const TIMEOUT_MS = 95_000; // just above the server's default max_request_duration
const CAPABILITY_PATHS_MAX = 1000;
const APPROVAL_HEADER = "X-Strongroom-Approval";
const APPROVAL_REQUIRED = 428;
/** Matches the denial of a request that lacks second factors, and captures their hints. */
export const MFA_REQUIRED = /this path requires MFA; send (.+) in X-Vault-MFA/;
/** The option of a request that the user did not choose to send, such as a poll. It prompts for no approval, and shows no warning. */
export const PREVIEW = Object.freeze({ isPreview: true });
/** The option of a report or a plan, which draws the response's warnings beside the result that they qualify. */
export const OWN_WARNINGS = Object.freeze({ ownWarnings: /.*/s });

let token = "";
let approvalHandler = null;
let promptQueue = Promise.resolve();
/** The `ETag` of each record that a read has returned. */
const etags = new WeakMap();

/** Emits `error` with the APIError as `detail`, so that the session notices an expired token or a sealed node. */
export const events = new EventTarget();
export const getToken = () => token;
export const setToken = (value) => (token = value);

/** A failed request. `status` is 0 if the server was unreachable. */
export class APIError extends Error {
	/** The delay after which a rate limit admits the request, or 0 for any other failure. */
	retryAfterSeconds = 0;

	constructor(status, message, request, body) {
		super(message);
		this.status = status;
		this.request = request;
		this.body = body;
	}
}

/** A request that needs approval and has not run. No server sends its status, so no page takes it for another error. */
export class ApprovalError extends APIError {
	constructor(request, message = "This request needs approval and has not run.") {
		super(APPROVAL_REQUIRED, message, request);
	}
}

/** @typedef {{accessor: string, namespace: string, run: () => Promise<any>, withdraw: () => Promise<unknown>}} HeldRequest */

/**
 * Set what happens to requests that need approval or MFA. `handler(request)` is called before each request is sent, and
 * returns two functions, or null if the request may not prompt. If the request is held, `waitForApproval` gets
 * `hold(reason)`, which sends the request again, and returns the result of `send`. If it needs MFA, `verify` gets the
 * argument of `requestFactors` (see step_up.js).
 */
export const setApprovalHandler = (handler) => (approvalHandler = handler);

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
 * `body` may be a file, and with `isBinary` the response is `{data: {file}}`; both may need a longer `timeoutMs`.
 *
 * A write with a `basis`, which is a record as `read` has returned it, gets a 412 if that record has changed since. With a
 * `basis` of null, which only paths with an `ETag` accept, it gets a 412 if the record exists.
 *
 * If a control group holds the request, the user can wait for its approval (see approval_wait.js). With `isPreview`, which
 * marks a request that the user did not choose to send, it throws ApprovalError at once.
 *
 * The response's warnings appear in the status region, except what matches the pattern `ownWarnings`, which the
 * page says itself. A response without a body has all its warnings in one text.
 */
export async function send(request) {
	// The route names another namespace a moment before the shell can hold the switch back.
	const namespace = request.namespace ?? findJobContext(request)?.namespace ?? currentNamespace();
	const prompts = !request.isPreview && approvalHandler?.(request);
	async function attempt(options) {
		const { response, text, file } = await transmit({ ...request, namespace, ...options });
		const body = file ? { data: { file } } : decodeResponse(request, response, text);
		const isHeld = response.headers.has(APPROVAL_HEADER);
		return { body: isHeld ? body : reportWarnings(request, body), isHeld };
	}
	function verify(denial, options) {
		const hints = findFactorHints(denial);
		if (!hints) throw denial;
		const resend = (mfa) => attempt({ ...options, mfa });
		return prompts.verify({ request: { ...request, namespace }, hints, denial, resend });
	}
	async function hold(reason) {
		// Without its response, the request could not be withdrawn.
		const options = { reason, signal: null };
		const { body, isHeld } = await attempt(options).catch((denial) => verify(denial, options));
		return isHeld ? { held: describeHeld(request, namespace, body) } : { body };
	}
	// With "report" the server stores nothing, so approvers get only the requests that the user has confirmed.
	const report = { approval: "report" };
	/** @type {{body?: any, isHeld?: boolean, denial?: APIError}} */
	const first = await attempt(report).catch((denial) => {
		if (!prompts || !findFactorHints(denial)) throw denial;
		return { denial };
	});
	if (!first.denial && !first.isHeld) return first.body;
	if (!prompts) throw new ApprovalError(request);
	// Many requests can be in flight, but only one of them prompts at a time.
	const result = promptQueue.then(async () => {
		const { body, isHeld } = first.denial ? await verify(first.denial, report) : first;
		return isHeld ? prompts.waitForApproval(hold) : body;
	});
	promptQueue = result.catch(() => {});
	return result;
}

// A request with a token of its own, such as a login or a withdrawal, does not belong to the current login.
const findJobContext = (request) => (request.token === undefined ? getJobContext() : null);

const findFactorHints = (error) => error.status === 403 && error.message.match(MFA_REQUIRED)?.[1].split(",");

function reportWarnings(request, body) {
	// The warning of a login that needs MFA only tells an API client which request comes next.
	if (!body?.warnings || request.isPreview || body.auth?.mfa_requirement) return body;
	const texts = body.warnings.map((text) => text.replace(request.ownWarnings ?? "", "")).filter(Boolean);
	addWarnings(texts, isReadRequest(request));
	return body;
}

/** @returns {HeldRequest} */
function describeHeld(request, namespace, { wrap_info: { accessor, token: wrappingToken } }) {
	const requesterToken = request.token ?? token; // a logout withdraws the request too
	const post = (path, options) => transmit({ method: "POST", path, namespace, ...options });
	return {
		accessor,
		namespace,
		async run() {
			const { response, text } = await post("sys/wrapping/unwrap", { token: wrappingToken });
			return reportWarnings(request, decodeResponse(request, response, text));
		},
		// A request that is left behind only expires.
		withdraw: () =>
			post("sys/control-group/deny", { token: requesterToken, body: { accessor }, keepalive: true }).catch(() => {}),
	};
}

const isJSON = (response) => response.headers.get("Content-Type")?.includes("json");
const isReadRequest = ({ method }) => method === "GET" || method === "LIST";

async function transmit(request) {
	const { method, path, body } = request;
	const signal = AbortSignal.any([request.signal, findJobContext(request)?.signal].filter(Boolean));
	// The browser would resolve these segments, and send the request to another path.
	if (/(^|\/)\.\.?(\/|$)/.test(path)) throw new APIError(400, "A path cannot have . or .. as a segment.", request);
	const isRead = isReadRequest(request);
	const isUpload = body instanceof Blob;
	const headers = {
		"X-Vault-Request": "true",
		"X-Vault-Token": request.token ?? token,
		"X-Vault-Namespace": request.namespace,
		[APPROVAL_HEADER]: request.approval,
		"X-Strongroom-Reason": request.reason && encodeURIComponent(request.reason.toWellFormed()),
		"X-Vault-MFA": request.mfa,
		"X-Vault-Wrap-TTL": request.wrapTTL,
		"If-Match": etags.get(request.basis),
		"If-None-Match": request.basis === null && "*",
		"Content-Type": body && (isUpload ? "application/octet-stream" : "application/json"),
		Prefer: isRead && "not-found=200", // browsers log every 404 as an error, even for an empty list
	};
	try {
		const response = await fetch(formatURL(request), {
			method: isRead ? "GET" : method,
			headers: Object.entries(headers).filter(([, value]) => value),
			body: isUpload ? body : body && JSON.stringify(body),
			redirect: isUpload ? "manual" : "follow",
			keepalive: request.keepalive,
			signal: AbortSignal.any([AbortSignal.timeout(request.timeoutMs ?? TIMEOUT_MS), signal]),
		});
		if (request.isBinary && response.ok && !isJSON(response)) return { response, file: await response.blob() };
		return { response, text: await response.text() };
	} catch (error) {
		if (signal.aborted) throw error;
		const outcome = isRead ? "" : " The request may or may not have been applied.";
		throw new APIError(0, `The server is unreachable.${outcome}`, request);
	}
}

function decodeResponse(request, response, text) {
	if (response.type === "opaqueredirect")
		throw new APIError(307, "The request was redirected, which the UI does not follow. Use the CLI.", request);
	const status = response.headers.has("Preference-Applied") ? 404 : response.status;
	const body = text && isJSON(response) ? parseJSON(text, request.isExact) : text ? { data: { text } } : {};
	const warning = status === 204 && response.headers.get("X-Strongroom-Warning");
	if (body.data && response.headers.has("ETag")) etags.set(body.data, response.headers.get("ETag"));
	if (status < 300) return warning ? { warnings: [warning] } : body;
	// The 404 for a deleted version of a secret still describes that version.
	if (status === 404 && isReadRequest(request) && body.errors?.[0] !== "namespace not found")
		return Object.keys(body.data ?? {}).length ? body : null;
	const errors = [...(body.errors ?? []), body.data?.reason].filter(Boolean);
	const message = errors.join("\n") || body.error_description || body.data?.error || `HTTP status ${status}`;
	const error = new APIError(status, message.replace(/^\d+ errors? occurred:|\t\* /g, "").trim(), request, body);
	if (status === 429) error.retryAfterSeconds = Number(response.headers.get("Retry-After")) || 0;
	if (request.token === undefined) events.dispatchEvent(new CustomEvent("error", { detail: error }));
	throw error;
}

/** Return the `data` of a path, or null if it does not exist. See `send` for the options. */
export async function read(path, query, signal, { isPreview = false, ownWarnings = null, namespace = null } = {}) {
	const body = await send({ method: "GET", path, query, signal, isPreview, ownWarnings, namespace });
	return body && (body.data ?? body);
}

/** Return `{keys, key_info}` of a path. `query` may have `after` and `limit`. */
export async function list(path, query, signal, { isPreview = false } = {}) {
	return { keys: [], key_info: {}, ...(await send({ method: "LIST", path, query, signal, isPreview }))?.data };
}

export const write = (path, body = {}, signal, { isPreview = false, ownWarnings = null } = {}) =>
	send({ method: "POST", path, body, signal, isPreview, ownWarnings });
/** Write onto `basis`, the record as it was read, or null for a new one. See `send`, and `retryIfChanged` in merge.js. */
export const writeOnto = (basis, path, body) => send({ method: "POST", path, body, basis });
export const remove = (path) => send({ method: "DELETE", path });

/**
 * Look up the token's capabilities on `paths`, and return `can(path, ...capabilities)`, which requires all of them.
 * The path of a list ends with a slash. If the token may not look them up, the server decides on each request.
 */
export async function loadCapabilities(paths) {
	const granted = new Map();
	const chunks = Map.groupBy(new Set(paths), (_, index) => Math.floor(index / CAPABILITY_PATHS_MAX));
	try {
		await mapConcurrently([...chunks.values()], async (chunk) => {
			const { data } = await write("sys/capabilities-self", { paths: chunk }, null, PREVIEW);
			for (const [path, capabilities] of Object.entries(data)) granted.set(path, capabilities);
		});
	} catch (error) {
		if (error.status === 403 || error instanceof ApprovalError) return () => true;
		throw error;
	}
	return (path, ...needed) => {
		const capabilities = granted.get(path.trim()) ?? []; // the server trims each path
		return capabilities.includes("root") || needed.every((capability) => capabilities.includes(capability));
	};
}
