import { formatPipeline, PROVIDERS, parseAudience, parseRepository } from "/ui/pages/connect/ci_providers.js";
import { extractCertificates, parseIssuer } from "/ui/pages/connect/guide.js";
import { deriveBaseDN } from "/ui/pages/connect/ldap.js";
import { checkExtensible, chooseUserClaim } from "/ui/pages/connect/oidc_role.js";
import { quoteHCL, quoteYAML } from "/ui/pages/connect/quoting.js";

function tryParse(parse, text) {
	try {
		return parse(text);
	} catch {
		return null;
	}
}

export function aCIRoleNeedsOneRepositoryAndAnAudience(assertEqual) {
	for (const text of [
		"acme/shop",
		" https://git.example/acme/shop.git ",
		"git@git.example:acme/shop.git",
		"acme/shop/",
	])
		assertEqual(parseRepository(text), "acme/shop");
	for (const text of ["", "acme", "acme/", "acme/*", "acme/a,acme/b"])
		assertEqual(tryParse(parseRepository, text), null);
	for (const text of ["", " ", "$CI_SERVER_URL", "a\nb: c"]) assertEqual(tryParse(parseAudience, text), null);
}

export function aPipelineHasNoExpressionOfTheUser(assertEqual) {
	const text = "$[[ inputs.a ]]\n$" + "{{ secrets.a }}";
	const secret = { mount: {}, apiPath: text };
	const target = { origin: "https://a.example", namespace: text, mountPath: `${text}/`, role: "a", ca: "", secret };
	for (const provider of Object.values(PROVIDERS))
		assertEqual(/\$\[\[|\{\{|^\$/m.test(formatPipeline(provider, "a", target)), false);
}

export function quotedTextStaysText(assertEqual) {
	assertEqual(["shop", "no", "1e3", "a: b", "a\n- b"].map(quoteYAML), ["shop", '"no"', '"1e3"', '"a: b"', '"a\\n- b"']);
	assertEqual(quoteHCL('"$' + "{a}"), '"\\"\\u0024{a}"');
}

export function onlyCertificatesAreTakenFromPastedText(assertEqual) {
	const block = (label, end = "\n") => `-----BEGIN ${label}-----${end}QUJD${end}-----END ${label}-----${end}`;
	assertEqual(extractCertificates(block("PRIVATE KEY") + block("CERTIFICATE", "\r\n"), "It"), block("CERTIFICATE"));
	assertEqual(tryParse(extractCertificates, block("PRIVATE KEY")), null);
}

export function anIssuerIsAHostOrAURL(assertEqual) {
	for (const text of [" a.example/b/ ", "https://a.example/b", "https://a.example/b/.well-known/openid-configuration"])
		assertEqual(parseIssuer(text), "https://a.example/b");
}

export function theSearchBaseIsTheDomainOfTheSearchAccount(assertEqual) {
	const accounts = ["CN=a,OU=b, DC=corp, DC=example", "a@corp.example", "cn=a,o=acme", "CORP\\a"];
	assertEqual(accounts.map(deriveBaseDN), ["DC=corp, DC=example", "dc=corp,dc=example", "", ""]);
}

export function theUserClaimIsOneThatSCIMCanSend(assertEqual) {
	assertEqual(chooseUserClaim("https://login.microsoftonline.com/tenant/v2.0", "profile email"), "oid");
	assertEqual(chooseUserClaim("https://acme.okta.example", "profile email"), "email");
	assertEqual(chooseUserClaim("https://acme.okta.example", "profile"), "sub");
}

export function noTeamIsAddedToARoleWhoseGroupsAreUnknown(assertEqual) {
	const role = { role_type: "oidc", groups_claim: "groups", bound_claims: { groups: "dev" } };
	const isRejected = (change) => tryParse(() => checkExtensible("a", { ...role, ...change }, "groups")) === null;
	const changes = [{}, { role_type: "jwt" }, { bound_claims_type: "glob" }, { groups_claim: "" }];
	assertEqual(changes.map(isRejected), [false, true, true, true]);
}
