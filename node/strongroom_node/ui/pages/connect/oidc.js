// Connect an OpenID Connect provider for single sign-on.

import { read } from "../../api.js";
import { Button, Field, Notice } from "../../components/basics.js";
import { SelectField, TextField } from "../../components/job_form.js";
import { announce, reportErrors } from "../../components/status.js";
import { formatCLI } from "../../copy_as.js";
import { h, redraw } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { authorizeInPopup, formatRedirectURI } from "../oidc.js";
import { createAccess } from "./access.js";
import { loadAuthMount } from "./auth_mount.js";
import { CertificateField, createGuide, extractCertificates, parseIssuer, Snippet } from "./guide.js";
import { chooseUserClaim, describeAmbiguousGroup, isTeamRole, listClaimedGroups } from "./oidc_role.js";
import { addTeam, readRoles } from "./oidc_teams.js";
import { createSaver, parseName } from "./resources.js";
import { TestResult } from "./result.js";
import { describeMissingGroup, LOGIN_FAILED, testLogin } from "./test_login.js";

const CLI_REDIRECT_URI = "http://localhost:8250/oidc/callback"; // the default of `login -method=oidc`
const USEFUL_SCOPES = ["profile", "email", "groups"];
// The default is RS256 alone. The provider's key decides which of these it can use.
const ALGORITHMS = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"];
const MEMBERSHIPS = [
	["group", "Members of one group"],
	["everyone", "Everyone whom the provider admits to this application"],
];
const UNVERIFIED_EMAIL_REMEDY =
	"Verify the email address at the provider. Or go back, and enter sub as the user claim under “Claims and scopes”.";
const GROUP_HELP =
	"As the provider sends it: a full path such as /payments for Keycloak, and an ID for Entra ID. The test offers the groups of its user.";
const ROLE_NAME = "people";

const listRedirectURIs = (mount) => [formatRedirectURI(mount.getName()), CLI_REDIRECT_URI];

const buildConfig = (state) => ({
	oidc_discovery_url: parseIssuer(state.issuer),
	oidc_discovery_ca_pem: extractCertificates(state.ca, "The provider's CA certificate"),
	oidc_client_id: state.clientID.trim(),
	oidc_client_secret: state.clientSecret.trim(),
	jwt_supported_algs: ALGORITHMS,
	default_role: ROLE_NAME,
});

const parseSettings = (state, mount) => ({
	userClaim: state.userClaim.trim() || state.defaultUserClaim,
	groupsClaim: state.membership === "group" ? state.groupsClaim.trim() || "groups" : "",
	scopes: state.scopes.split(/[\s,]+/).filter(Boolean),
	redirectURIs: listRedirectURIs(mount),
});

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
			!state.existing.role &&
				TextField(state, "userClaim", "User claim", {
					help: "An email must be verified. An ID survives a change of address: oid for Entra ID, and otherwise sub.",
				}),
			state.membership === "group" && TextField(state, "groupsClaim", "Groups claim"),
			TextField(state, "scopes", "Scopes", { help: "Chosen from those that the provider offers, besides openid." }),
		),
	);

const Checkbox = (state, name, options) =>
	Field({
		id: `job-${name}`,
		type: "checkbox",
		checked: state[name],
		onchange: (event) => (state[name] = event.target.checked),
		...options,
	});

function ExistingRole(state) {
	const { role, others } = state.existing;
	return [
		Notice(
			"info",
			`All teams log in through the role ${state.role}, which keeps its user claim, ${role.user_claim}.`,
			isTeamRole(role) &&
				` Saving moves its policies (${role.token_policies.join(", ")}) to an external group, whose members have them with every login. Its current tokens work until they expire, but cannot be renewed.`,
		),
		others.length > 0 &&
			Checkbox(state, "mergesRoles", {
				label: `Also create groups with the policies of ${others.map(({ name }) => name).join(", ")}`,
				help: "Their members then need no role name. These roles keep working.",
			}),
		state.membership === "group" &&
			!role.groups_claim && [
				Checkbox(state, "sendsGroups", {
					label: "The provider sends the groups claim for every user",
					required: true,
					help: "The role does not read groups yet. Once it does, a login without that claim fails.",
				}),
				ClaimFields(state),
			],
	];
}

const RoleFields = (state, access) => [
	TextField(state, "name", "Team name", {
		required: true,
		placeholder: "developers",
		help: "Its group and its policy are named after it.",
	}),
	SelectField(state, "membership", "Who may log in", MEMBERSHIPS),
	state.membership === "group"
		? TextField(state, "group", "Group", { required: true, help: GROUP_HELP })
		: Notice("warning", "Restrict the application at the provider. A public one, such as Google, can admit anyone."),
	access.view(),
	state.existing.role ? ExistingRole(state) : ClaimFields(state),
];

async function discoverScopes(state, mount) {
	const offered = (await read(`${mount.getPath()}config/provider`))?.scopes ?? [];
	// Listing its scopes is optional for a provider.
	const scopes = USEFUL_SCOPES.filter((scope) => (offered.length ? offered.includes(scope) : scope !== "groups"));
	state.scopes ??= scopes.join(" ");
}

async function saveProvider(state, mount) {
	await mount.configure(() => buildConfig(state));
	const mountPath = mount.getPath();
	const config = mount.getReusedConfig() ?? buildConfig(state);
	if (!config.oidc_client_id)
		throw new Error(`${mountPath} has no client for logins in a browser. Enter another path.`);
	await discoverScopes(state, mount);
	const userClaim = chooseUserClaim(config.oidc_discovery_url, state.scopes);
	if (state.userClaim === state.defaultUserClaim) state.userClaim = userClaim;
	state.defaultUserClaim = userClaim;
	state.savedIssuer = config.oidc_discovery_url;
	state.role = config.default_role.toLowerCase() || ROLE_NAME;
	state.isDefaultRole = Boolean(config.default_role);
	// After Back, the role may be this run's own, whose claims can still change.
	if (state.existing?.mountPath === mountPath) return;
	state.existing = { mountPath, ...(await readRoles(mountPath, state.role)) };
	state.userClaim = state.existing.userClaim ?? state.userClaim;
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
		if (!state.existing.role && String(outcome.reason).includes('"email_verified"'))
			outcome.remedy = UNVERIFIED_EMAIL_REMEDY;
		const warning = state.membership === "group" && describeMissingGroup(outcome.groups, state.group.trim());
		if (warning) outcome.warnings = [warning];
	} catch (error) {
		const isFromProvider = error.oauthError || controller.signal.aborted;
		outcome = isFromProvider ? describeProviderError(error, mount) : { title: LOGIN_FAILED, reason: error.message };
	}
	if (state.pending === controller) Object.assign(state, { pending: null, outcome });
	redraw();
}

function TestFields(state, mount) {
	const cli = ["login", "-method=oidc", `-path=${mount.getName()}`];
	const operands = state.isDefaultRole ? [] : [`role=${state.role}`];
	const ambiguity = state.membership === "group" && describeAmbiguousGroup(state.savedIssuer, state.group.trim());
	return [
		h("p", null, "The team can log in. The test opens your provider in a new window."),
		ambiguity && Notice("warning", ambiguity),
		!state.isDefaultRole &&
			Notice("warning", `People must enter the role ${state.role}, until you make it the mount's default role.`),
		Snippet({ title: "Login with the CLI", text: formatCLI({ cli, operands }, currentNamespace()) }),
		state.pending && [
			Notice("info", "Waiting for you to log in at the provider…"),
			h("div", null, Button({ onclick: () => state.pending.abort() }, "The provider shows an error")),
		],
	];
}

/** Offer the groups of the test's user, if the team's group is none of them. */
function GroupChoices(state, saveTeam) {
	const claim = state.existing.role?.groups_claim || state.groupsClaim.trim() || "groups";
	const groups = listClaimedGroups(state.outcome?.claims, claim);
	if (state.membership !== "group" || !groups.length || groups.includes(state.group.trim())) return null;
	const choose = (group) =>
		reportErrors(async () => {
			Object.assign(state, { group, outcome: null });
			await saveTeam();
			announce(`The team's group is now ${group}. Test the login again.`);
		});
	return h(
		"div",
		{ class: "stack tight" },
		h("p", null, "If one of this user's groups is the team's, choose it. All its members get the team's access."),
		h(
			"div",
			{ class: "row" },
			groups.map((group) => Button({ onclick: choose(group) }, `Use ${group}`)),
		),
	);
}

export default async function open(page, connection) {
	const help = "People choose this name on the login page.";
	const mount = await loadAuthMount(page, connection, { name: "oidc", help, isListed: true });
	const state = { membership: "group", groupsClaim: "groups", mergesRoles: false };
	const access = createAccess({ levels: ["Read", "Read and write"], placeholder: "team/" });
	const save = createSaver();
	async function saveTeam() {
		const name = parseName(state.name, "The team name");
		const group = state.membership === "group" ? state.group.trim() : null;
		if (group === "") throw new Error("Enter the group.");
		const { secret, resource, policies } = await access.describe(mount.formatPolicyName(name));
		const merged = state.mergesRoles ? state.existing.others.map((other) => other.name) : [];
		const role = { mountPath: mount.getPath(), roleName: state.role, settings: parseSettings(state, mount), merged };
		await save([resource], (onUndo) => addTeam({ ...role, name, group, policies }, onUndo));
		Object.assign(state, { paths: [secret?.apiPath], outcome: null });
	}
	return createGuide(page, connection, [
		{ title: "Provider", view: () => ProviderFields(state, mount), submit: () => saveProvider(state, mount) },
		{ title: "Access", view: () => RoleFields(state, access), action: "Save team", submit: saveTeam },
		{
			title: "Test",
			view: () => TestFields(state, mount),
			action: "Test login",
			submit: () => void runTest(state, mount, page.signal),
			result: () => [GroupChoices(state, saveTeam), TestResult(state.outcome)],
		},
	]);
}
