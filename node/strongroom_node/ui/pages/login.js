// The login: a token, a username and password, or an OIDC provider, followed by MFA if the server requires it.

import { send } from "../api.js";
import { Button, Field, Notice, Options, Standalone } from "../components/basics.js";
import { loadPublicProblems, ProblemList } from "../components/problems.js";
import { explainLoginError } from "../explanations.js";
import { h, redraw } from "../render.js";
import { currentNamespace, currentRoute, setNamespace } from "../router.js";
import { logIn, session } from "../session.js";
import { preferences } from "../storage.js";
import { invitation } from "./mfa/invitation.js";

const METHODS = {
	token: "Token",
	userpass: "Username and password",
	ldap: "LDAP",
	oidc: "OIDC",
	okta: "Okta",
	radius: "RADIUS",
};
export const PRESELECTED_TYPES = ["oidc", "ldap", "okta", "radius", "userpass"];

/** Return the view of the login. `purpose` is a sentence that says why the user is asked to log in. */
export function openLogin(purpose) {
	const { choice, mount, namespace } = preferences.load("lastLogin") ?? {};
	if (namespace && !purpose && !location.hash) setNamespace(namespace);
	const state = { choice, advertised: {}, values: { mount }, mfaStep: null, problems: [], error: "", isBusy: false };
	if (currentRoute().query.with) Object.assign(state, { choice: currentRoute().query.with, values: {} });
	state.hasChosen = Boolean(state.choice);
	state.choice ??= "token";
	document.title = "Log in · Strongroom";
	loadMethods(state);
	loadProblems(state);
	return () =>
		state.mfaStep?.() ??
		Standalone(
			"Log in",
			purpose && h("p", { class: "muted" }, purpose),
			ProblemList(state.problems),
			session.notice && Notice("info", session.notice),
			invitation.secret && Notice("info", "Log in to add your passkey."),
			h(
				"form",
				{ onsubmit: () => submit(state) },
				MethodFields(state),
				Button({ kind: "primary", type: "submit", busy: state.isBusy }, "Log in"),
				state.isBusy && state.popup && Button({ onclick: () => state.popup.abort() }, "Cancel"),
			),
		);
}

async function loadMethods(state) {
	// After an error, every method can still be chosen by its type.
	const body = await send({ method: "GET", path: "sys/internal/ui/mounts", token: "" }).catch(() => {});
	state.advertised = body?.data.auth ?? {};
	if (!(state.choice in { ...METHODS, ...state.advertised })) state.choice = "token";
	// The response can arrive after the user has started to type.
	if (!state.hasChosen && !Object.values(state.values).some(Boolean))
		state.choice = findProvider(state.advertised) ?? "token";
	redraw();
}

/** Without a quorum, no login works, and this page is all that an operator sees. */
async function loadProblems(state) {
	state.problems = (await loadPublicProblems()).filter(({ severity }) => severity === "critical");
	redraw();
}

const findProvider = (advertised) =>
	PRESELECTED_TYPES.flatMap((type) => Object.keys(advertised).filter((path) => advertised[path].type === type))[0];

const normalizeType = (type) => (type === "jwt" ? "oidc" : type);
const findType = ({ choice, advertised }) => normalizeType(advertised[choice]?.type ?? choice);

function Input(state, id, label, props) {
	const oninput = (event) => (state.values[id] = event.target.value);
	return Field({ id, label, required: true, value: state.values[id] ?? "", oninput, ...props });
}

function MethodFields(state) {
	const { choice, advertised, error } = state;
	const type = findType(state);
	const mounts = Object.entries(advertised)
		.filter(([, mount]) => mount.type !== "token" && normalizeType(mount.type) in METHODS)
		.map(([path, mount]) => [path, mount.description ? `${mount.description} (${path})` : path]);
	const listedTypes = mounts.map(([path]) => normalizeType(advertised[path].type));
	const types = Object.entries(METHODS).map(([id, title]) => [
		id,
		listedTypes.includes(id) ? `${title} at another path` : title,
	]);
	const onchange = (event) =>
		Object.assign(state, { choice: event.target.value, hasChosen: true, values: {}, error: "" });
	return [
		Field({ id: "method", label: "Method", tag: "select", value: choice, onchange }, Options([...mounts, ...types])),
		type === "token" && Input(state, "token", "Token", { type: "password", error, oncreate: focusUnlessChoosing }),
		type === "oidc" && Input(state, "role", "Role", { required: false, error, placeholder: "The default role" }),
		type !== "token" &&
			type !== "oidc" && [
				Input(state, "username", "Username", { autocomplete: "username" }),
				Input(state, "password", "Password", { type: "password", autocomplete: "current-password", error }),
			],
		type !== "token" &&
			!advertised[choice] &&
			Input(state, "mount", "Mount path", { required: false, placeholder: type }),
		Field({
			id: "namespace",
			label: "Namespace",
			placeholder: "root",
			value: currentRoute().query.namespace ?? "",
			oninput: (event) => setNamespace(event.target.value.trim()),
			onchange: () => loadMethods(state),
		}),
	];
}

// Arrow keys change a focused `select`, so moving the focus then would make the next options unreachable.
const focusUnlessChoosing = (input) => document.activeElement.id !== "method" && input.focus();

async function authenticate(state) {
	const { values, choice } = state;
	const post = async (path, body) => (await send({ method: "POST", path, body, token: "" })).auth;
	const mount = (values.mount?.trim() || choice).replace(/^\/?(auth\/)?|\/$/g, "");
	if (findType(state) !== "oidc") {
		return post(`auth/${mount}/login/${values.username.trim()}`, { password: values.password });
	}
	// Browsers allow a popup only directly after a click, before anything is awaited.
	const popup = open("", "_blank", "popup,width=520,height=680");
	const { signal } = (state.popup = new AbortController());
	return (await import("./oidc.js")).logInWithOIDC(popup, mount, values.role?.trim(), signal);
}

async function submit(state) {
	if (state.isBusy) return;
	Object.assign(state, { isBusy: true, error: "" });
	const isToken = findType(state) === "token";
	try {
		if (isToken && /[^ -~]/.test(state.values.token.trim())) throw new Error("A token has only ASCII characters.");
		const auth = isToken ? { client_token: state.values.token.trim() } : await authenticate(state);
		preferences.save("lastLogin", { choice: state.choice, mount: state.values.mount, namespace: currentNamespace() });
		if (!auth.mfa_requirement) return await logIn(auth.client_token, { isOwned: !isToken });
		const { openMFAStep } = await import("./mfa/login_step.js");
		state.mfaStep = await openMFAStep(auth.mfa_requirement, () => (state.mfaStep = null));
		state.values.password = "";
	} catch (error) {
		state.error = explainLoginError(error, findType(state));
		if (error.status >= 500 || state.problems.length) loadProblems(state);
	} finally {
		Object.assign(state, { isBusy: false, popup: null });
	}
}
