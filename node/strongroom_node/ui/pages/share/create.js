// Share values through a link that works once. The link has a wrapping token in its fragment, which reaches no server.

import { send } from "../../api.js";
import { Button, Field, Notice, Options } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { Page, Time, WhyDenied } from "../../components/page.js";
import { SecretValue } from "../../components/secret_value.js";
import { copyText, reportErrors } from "../../components/status.js";
import { formatValue } from "../../format.js";
import { h } from "../../render.js";
import { link, reload } from "../../router.js";
import { loadOpenLinks, SHARE_PATH, withdrawLink } from "./links.js";

export const WRAP_PATH = "sys/wrapping/wrap";
const TTLS = { "10m": "10 minutes", "1h": "1 hour", "24h": "1 day", "168h": "7 days" };
const SUMMARY =
	"The link works once, and needs no login. It has a copy of the values, so later changes do not affect it.";

const UNAUDITED =
	"The server did not accept the secret as this link's source, so its audit view will not show the link.";
const UNRECORDED = "The server has not recorded this link, so you cannot withdraw it.";

/** `source` is the API path of the shared secret, if there is one, and `version` one that is not its latest. */
const createState = (source = "", version = undefined) => ({
	source,
	version,
	accessor: "",
	warnings: [],
	ttl: "1h",
	url: "",
	expiresAt: 0,
	error: null,
	isBusy: false,
});

const buildWrap = (body, ttl) => ({
	label: "Wrap",
	method: "POST",
	path: WRAP_PATH,
	body,
	data: body,
	secrets: Object.keys(body),
	wrapTTL: ttl,
	cli: ["write", `-wrap-ttl=${ttl}`, WRAP_PATH],
});

const tryShare = (body) =>
	send({ method: "POST", path: SHARE_PATH, body }).catch((error) => {
		if (![403, 404, 405].includes(error.status)) throw error;
	});

/** Wrap `data`. The server records the link, and its source unless reading that needs approval or MFA. */
async function wrap(state, data) {
	const body = { data, ttl: state.ttl };
	const audited = state.source && (await tryShare({ ...body, path: state.source, version: state.version }));
	const shared = audited || (await tryShare(body));
	state.accessor = shared?.wrap_info.accessor ?? "";
	state.warnings = [state.source && !audited && UNAUDITED, !shared && UNRECORDED].filter(Boolean);
	return (shared ?? (await send(buildWrap(data, state.ttl)))).wrap_info;
}

async function createLink(state, readData) {
	if (state.isBusy) return;
	Object.assign(state, { isBusy: true, error: null });
	try {
		const data = await readData();
		const wrapped = await wrap(state, data);
		state.url = `${location.origin}/ui/vault/share${link("", { token: wrapped.token })}`;
		state.expiresAt = Date.now() + wrapped.ttl * 1000;
		state.isCopied = await copyText(state.url, "the link");
	} catch (error) {
		state.error = error;
	}
	state.isBusy = false;
}

const ShareForm = (state, readData, ...fields) =>
	h(
		"form",
		{ onsubmit: () => createLink(state, readData) },
		fields,
		Field(
			{
				id: "share-ttl",
				label: "Expires after",
				tag: "select",
				value: state.ttl,
				onchange: (event) => (state.ttl = event.target.value),
			},
			Options(Object.entries(TTLS)),
		),
		state.error && Notice("danger", state.error.message, " ", WhyDenied(state.error)),
		h(
			"div",
			{ class: "actions" },
			Button({ kind: "primary", icon: "link", type: "submit", busy: state.isBusy }, "Create and copy link"),
		),
	);

const ShareLink = (state, action, afterWithdrawal) =>
	h(
		"div",
		{ class: "stack tight" },
		Notice(
			"ok",
			state.isCopied ? "The link is in your clipboard." : "The link is ready.",
			" It expires ",
			Time(state.expiresAt),
			".",
		),
		state.warnings.length > 0 && Notice("warning", state.warnings.join(" ")),
		h("div", { class: "card" }, SecretValue("link", state.url, state)),
		h(
			"p",
			{ class: "muted" },
			"It is shown only now. If the recipient finds it already used, treat the values as leaked.",
		),
		h(
			"div",
			{ class: "actions" },
			action,
			state.accessor &&
				Button({ onclick: reportErrors(() => withdrawLink(state.accessor).then(afterWithdrawal)) }, "Withdraw"),
		),
	);

/**
 * Let the user share some or all keys of a secret.
 * @param {{name: string, mount: {type: string}, api: {data?: string}}} secret
 * @param {string[]} keys
 * @param {() => Promise<Record<string, unknown>>} readValues
 * @param {number} [version]
 */
export async function openShareDialog({ name, mount, api }, keys, readValues, version) {
	const state = createState(mount.type === "cubbyhole" ? "" : api.data, version); // a cubbyhole has no audit view
	const OpenLinks = state.source ? await loadOpenLinks(state.source) : () => null;
	const chosen = new Set(keys.length === 1 ? keys : []);
	async function readData() {
		if (!chosen.size) throw new Error("Choose at least one key.");
		const data = await readValues();
		const removed = [...chosen].find((key) => !Object.hasOwn(data, key));
		if (removed) throw new Error(`The key “${removed}” was removed in the meantime.`);
		// As text, a number such as 1.10 arrives unchanged.
		return Object.fromEntries(keys.filter((key) => chosen.has(key)).map((key) => [key, formatValue(data[key])]));
	}
	const Choice = (key) =>
		h(
			"label",
			{ class: "kv-choice" },
			h("input", { type: "checkbox", checked: chosen.has(key), onchange: () => chosen.delete(key) || chosen.add(key) }),
			h("code", null, key),
		);
	const Keys = () =>
		h(
			"div",
			{ class: "field", role: "group", "aria-label": "Keys" },
			h("strong", null, "Keys"),
			h("div", null, keys.map(Choice)),
		);
	return openDialog(`Share ${name.split("/").at(-1)}`, (close) =>
		state.url
			? ShareLink(state, Button({ oncreate: (button) => button.focus(), onclick: () => close() }, "Done"), close)
			: h(
					"div",
					{ class: "stack" },
					ShareForm(state, readData, h("p", { class: "muted" }, SUMMARY), Keys()),
					OpenLinks(),
				),
	);
}

/** Open the page that shares a value which is not stored in a mount, and lists all of the user's open links. */
export default async function openShare() {
	const state = createState();
	const OpenLinks = await loadOpenLinks();
	let value = "";
	const oninput = (event) => (value = event.target.value);
	return () =>
		Page(
			{
				title: "Share a value",
				summary: "Send a password or a key through a link that works once, and needs no login.",
				requests: () => [buildWrap({ value }, state.ttl)],
			},
			state.url
				? ShareLink(state, Button({ onclick: reload }, "Share another value"), reload)
				: ShareForm(
						state,
						() => ({ value }),
						Field({
							id: "share-value",
							label: "Value",
							tag: "textarea",
							class: value && "masked",
							required: true,
							value,
							oninput,
						}),
					),
			!state.url && OpenLinks(),
		);
}
