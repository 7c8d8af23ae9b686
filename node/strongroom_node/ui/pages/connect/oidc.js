// Connect an OpenID Connect provider for single sign-on.

import { read } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { SelectField, TextField } from "../../components/job_form.js";
import { formatCLI } from "../../copy_as.js";
import { h, redraw } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { authorizeInPopup, formatRedirectURI } from "../oidc.js";
import { createAccess } from "./access.js";
import { loadAuthMount } from "./auth_mount.js";
import { CertificateField, createGuide, extractCertificates, parseIssuer, Snippet } from "./guide.js";
import { createSaver, parseName } from "./resources.js";
import { TestResult } from "./result.js";
import { LOGIN_FAILED, testLogin } from "./test_login.js";

const CLI_REDIRECT_URI = "http://localhost:8250/oidc/callback"; // the default of `login -method=oidc`
const USEFUL_SCOPES = ["profile", "email", "groups"];
// The default is RS256 alone. The provider's key decides which of these it can use.
const ALGORITHMS = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"];
const MEMBERSHIPS = [
	["group", "Members of one group"],
	["everyone", "Everyone whom the provider admits to this application"],
];
// Without this claim, a user who can edit their address could log in as another person's entity. Cognito sends text.
const VERIFIED_EMAIL = { email_verified: [true, "true"] };
const UNVERIFIED_EMAIL_REMEDY =
	"Verify the email address at the provider. Or go back, and enter sub as the user claim under “Claims and scopes”.";

const listRedirectURIs = (mount) => [formatRedirectURI(mount.getName()), CLI_REDIRECT_URI];

const buildConfig = (state) => ({
	oidc_discovery_url: parseIssuer(state.issuer),
	oidc_discovery_ca_pem: extractCertificates(state.ca, "The provider's CA certificate"),
	oidc_client_id: state.clientID.trim(),
	oidc_client_secret: state.clientSecret.trim(),
	jwt_supported_algs: ALGORITHMS,
});

function buildRole(state, mount, policies) {
	const groupsClaim = state.membership === "group" ? state.groupsClaim.trim() || "groups" : "";
	const userClaim = state.userClaim.trim() || "sub";
	return {
		role_type: "oidc",
		allowed_redirect_uris: listRedirectURIs(mount),
		oidc_scopes: state.scopes.split(/[\s,]+/).filter(Boolean),
		user_claim: userClaim,
		groups_claim: groupsClaim,
		bound_claims: {
			...(groupsClaim && { [groupsClaim]: state.group.trim() }),
			...(userClaim === "email" && VERIFIED_EMAIL),
		},
		token_policies: policies,
		token_ttl: "8h",
		token_max_ttl: "24h",
	};
}

const ProviderFields = (state, mount) =>
	mount.view(
		h("p", null, "At your provider, create a web application with a client secret, and allow these redirect URIs."),
		Snippet({ title: "Redirect URI of the web UI", text: listRedirectURIs(mount)[0] }),
		Snippet({ title: "Redirect URI of the CLI", text: CLI_REDIRECT_URI }),
		TextField(state, "issuer", "Issuer URL", {
			required: true,
			placeholder: "https://login.example.com/realms/staff",
			help: "The URL of its discovery document works too.",
		}),
		TextField(state, "clientID", "Client ID", { required: true }),
		TextField(state, "clientSecret", "Client secret", {
			required: true,
			type: "password",
			autocomplete: "new-password",
		}),
		CertificateField(state, "ca", "Provider's CA certificate", {
			help: "Only if a private CA issued its certificate.",
		}),
	);

const ClaimFields = (state) =>
	h(
		"details",
		null,
		h("summary", null, "Claims and scopes"),
		h(
			"div",
			{ class: "fields" },
			TextField(state, "userClaim", "User claim", { help: "An email must be verified. For Entra ID, enter sub." }),
			state.membership === "group" && TextField(state, "groupsClaim", "Groups claim"),
			TextField(state, "scopes", "Scopes", { help: "Chosen from those that the provider offers, besides openid." }),
		),
	);

const RoleFields = (state, access) => [
	TextField(state, "name", "Role name", { required: true, placeholder: "developers" }),
	SelectField(state, "membership", "Who may log in", MEMBERSHIPS),
	state.membership === "group"
		? TextField(state, "group", "Group", { required: true, help: "As the provider sends it. Entra ID sends its ID." })
		: Notice("warning", "Restrict the application at the provider. A public one, such as Google, can admit anyone."),
	access.view(),
	ClaimFields(state),
];

async function discoverScopes(state, mount) {
	const offered = (await read(`${mount.getPath()}config/provider`))?.scopes ?? [];
	// Listing its scopes is optional for a provider.
	const scopes = USEFUL_SCOPES.filter((scope) => (offered.length ? offered.includes(scope) : scope !== "groups"));
	state.scopes ??= scopes.join(" ");
	state.userClaim ??= scopes.includes("email") ? "email" : "sub";
}

function describeProviderError({ oauthError, message }, mount) {
	const remedies = {
		invalid_scope: "Go back, and remove the scopes that the provider does not allow for this application.",
		access_denied: "At the provider, assign this user to the application.",
	};
	const fallback = `At the provider, allow exactly the redirect URI ${listRedirectURIs(mount)[0]}. If it is there, check the client ID.`;
	return { title: LOGIN_FAILED, reason: message, remedy: remedies[oauthError] ?? fallback };
}

// The wait for the user is no job (see jobs.js): it changes nothing, and may take minutes.
async function runTest(state, mount, signal) {
	const popup = window.open("", "_blank", "popup,width=520,height=680");
	const controller = new AbortController();
	state.pending?.abort();
	Object.assign(state, { pending: controller, outcome: null });
	let outcome;
	try {
		const either = AbortSignal.any([signal, controller.signal]);
		const data = await authorizeInPopup(popup, mount.getName(), state.role, either);
		outcome = await testLogin({ path: `${mount.getPath()}oidc/callback`, operation: "read", data, paths: state.paths });
		if (String(outcome.reason).includes('"email_verified"')) outcome.remedy = UNVERIFIED_EMAIL_REMEDY;
	} catch (error) {
		const isFromProvider = error.oauthError || controller.signal.aborted;
		outcome = isFromProvider ? describeProviderError(error, mount) : { title: LOGIN_FAILED, reason: error.message };
	}
	if (state.pending === controller) Object.assign(state, { pending: null, outcome });
	redraw();
}

function TestFields(state, mount) {
	const cli = ["login", "-method=oidc", `-path=${mount.getName()}`, `role=${state.role}`];
	return [
		h("p", null, "The role is ready. The test opens your provider in a new window."),
		Snippet({ title: "Login with the CLI", text: formatCLI({ cli }, currentNamespace()) }),
		state.pending && [
			Notice("info", "Waiting for you to log in at the provider…"),
			h("div", null, Button({ onclick: () => state.pending.abort() }, "The provider shows an error")),
		],
	];
}

export default async function open(page, connection) {
	const help = "People choose this name on the login page.";
	const mount = await loadAuthMount(page, connection, { name: "oidc", help, isListed: true });
	const state = { membership: "group", groupsClaim: "groups" };
	const access = createAccess({ levels: ["Read", "Read and write"], placeholder: "team/" });
	const save = createSaver();
	async function saveProvider() {
		await mount.configure(() => ({ ...buildConfig(state), default_role: state.role ?? "" }));
		await discoverScopes(state, mount);
	}
	async function saveRole() {
		const role = parseName(state.name, "The role name");
		const { secret, resource, policies } = access.describe(mount.formatPolicyName(role));
		const body = buildRole(state, mount, policies);
		await save([resource, { what: `role ${role}`, path: `${mount.getPath()}role/${role}`, body }]);
		Object.assign(state, { role, paths: [secret?.apiPath], outcome: null });
		await mount.configure(() => ({ ...buildConfig(state), default_role: role }));
	}
	return createGuide(page, connection, [
		{ title: "Provider", view: () => ProviderFields(state, mount), submit: saveProvider },
		{ title: "Access", view: () => RoleFields(state, access), action: "Save role", submit: saveRole },
		{
			title: "Test",
			view: () => TestFields(state, mount),
			action: "Test login",
			submit: () => void runTest(state, mount, page.signal),
			result: () => TestResult(state.outcome),
		},
	]);
}
