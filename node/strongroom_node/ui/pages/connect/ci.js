// Let the jobs of one repository on GitHub Actions or GitLab log in with their ID token.

import { Notice } from "../../components/basics.js";
import { TextField } from "../../components/job_form.js";
import { h } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { createAccess } from "./access.js";
import { loadAuthMount } from "./auth_mount.js";
import {
	formatPipeline,
	PROVIDERS,
	parseAudience,
	parseEvents,
	parseRepository,
	parseRepositoryID,
} from "./ci_providers.js";
import { createTokenReader } from "./ci_token.js";
import {
	CertificateField,
	createGuide,
	extractCertificates,
	OptionalNameField,
	parseIssuer,
	Snippet,
} from "./guide.js";
import { createSaver, parseName } from "./resources.js";
import { TestResult } from "./result.js";
import { testLogin } from "./test_login.js";

function buildConfig(state) {
	const issuer = parseIssuer(state.issuer);
	const ca = extractCertificates(state.ca, "The issuer's CA certificate");
	return { oidc_discovery_url: issuer, oidc_discovery_ca_pem: ca, bound_issuer: issuer };
}

const IssuerFields = (state, provider, mount) =>
	mount.view(
		TextField(state, "issuer", "Issuer URL", { required: true, help: provider.issuerHelp }),
		(state.issuer !== provider.issuer || Boolean(state.ca)) &&
			CertificateField(state, "ca", "Issuer's CA certificate", {
				help: "Only if a private CA issued its certificate.",
			}),
	);

function EventsField(state, { trustedEvents }) {
	const others = state.events.split(/[\s,]+/).filter((event) => event && !trustedEvents.includes(event));
	return [
		TextField(state, "events", "Events", { required: true, help: "Only jobs that these events start can log in." }),
		others.length > 0 &&
			Notice(
				"warning",
				`If outsiders can cause ${others.join(" or ")}, a job that runs their code exposes the secrets.`,
			),
	];
}

const RepositoryFields = (state, provider, access) => [
	TextField(state, "repository", provider.noun, {
		required: true,
		placeholder: "acme/shop",
		help: "Its path or its URL. Upper and lower case must match.",
	}),
	TextField(state, "repositoryID", "Numeric ID", { required: true, inputmode: "numeric", help: provider.idHelp }),
	TextField(state, "branch", "Branch", { help: provider.branchHelp }),
	EventsField(state, provider),
	TextField(state, "audience", "Audience", { required: true, help: "Only tokens for this audience can log in." }),
	access.view(),
	OptionalNameField(state, "Role name"),
	location.protocol === "https:" &&
		CertificateField(state, "serverCA", "Strongroom's CA certificate", {
			help: "Only if the runners do not trust this server's certificate yet.",
		}),
];

const PipelineFields = (saved, provider) =>
	Snippet({
		title: `Add this to ${provider.file}`,
		text: formatPipeline(provider, saved.audience, saved.target),
		help: "The job needs curl and jq, and stores no credential. Its token expires after 15 minutes.",
	});

const TestFields = (state, provider) => [
	state.reader.script && [
		h("p", null, "Run this job once on the allowed branch. It prints its ID token, encrypted for this page alone."),
		Snippet({
			title: "Test job",
			text: provider.formatFile("test-login", state.saved.audience, state.reader.script),
			help: "Keep this page open, and paste the log at once: the token can expire within five minutes.",
		}),
	],
	TextField(state, "log", "Job log or ID token", {
		tag: "textarea",
		rows: 2,
		class: "mono pem masked",
		required: true,
	}),
];

function buildRole(state, provider) {
	const repository = parseRepository(state.repository);
	const branch = state.branch.trim().replace(/^refs\/heads\//, "");
	if (/[\s*]/.test(branch)) throw new Error("Enter one branch, without wildcards.");
	const derivedName = `${repository} ${branch}`.match(/[a-z0-9]+/gi)?.join("-");
	const name = parseName(state.name?.trim() || derivedName, "The role name");
	const body = {
		role_type: "jwt",
		user_claim: provider.userClaim,
		bound_audiences: [parseAudience(state.audience)],
		bound_claims: {
			...provider.buildClaims(repository, parseRepositoryID(state.repositoryID), branch),
			[provider.eventClaim]: parseEvents(state.events),
		},
		token_ttl: "15m",
		token_max_ttl: "1h",
	};
	return { name, body };
}

export default async function open(page, connection) {
	const provider = PROVIDERS[connection.id];
	const mount = await loadAuthMount(page, connection, { name: provider.mount, help: "One serves all repositories." });
	const state = {
		issuer: provider.issuer,
		branch: "main",
		events: provider.trustedEvents.join(", "),
		audience: location.origin,
	};
	const access = createAccess();
	const save = createSaver();
	async function saveRole() {
		const { name: role, body } = buildRole(state, provider);
		const ca = extractCertificates(state.serverCA, "Strongroom's CA certificate");
		const { secret, resource, policies } = await access.describe(mount.formatPolicyName(role));
		const mountPath = mount.getPath();
		const path = `${mountPath}role/${role}`;
		await save([resource, { what: `role ${role}`, path, body: { ...body, token_policies: policies } }]);
		const target = { origin: location.origin, namespace: currentNamespace(), mountPath, role, ca, secret };
		Object.assign(state, { saved: { audience: body.bound_audiences[0], target }, outcome: null });
	}
	async function runTest() {
		const { mountPath, role, secret } = state.saved.target;
		state.outcome = null;
		const data = { role, jwt: await state.reader.readToken(state.log) };
		state.outcome = await testLogin({ path: `${mountPath}login`, data, paths: [secret?.apiPath] });
	}
	return createGuide(page, connection, [
		{
			title: "Issuer",
			view: () => IssuerFields(state, provider, mount),
			submit: () => mount.configure(() => buildConfig(state)),
		},
		{ title: "Access", view: () => RepositoryFields(state, provider, access), action: "Save role", submit: saveRole },
		{
			title: "Pipeline",
			view: () => PipelineFields(state.saved, provider),
			submit: async () => (state.reader ??= await createTokenReader()),
		},
		{
			title: "Test",
			view: () => TestFields(state, provider),
			action: "Test login",
			submit: runTest,
			result: () => TestResult(state.outcome),
		},
	]);
}
