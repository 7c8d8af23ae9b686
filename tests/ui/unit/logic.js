import { formatCLI, formatCurl, formatPolicy } from "/ui/copy_as.js";
import { diffLines, diffObjects } from "/ui/diff.js";
import { findNamedField, formatField, parseField } from "/ui/field_values.js";
import { formatDuration } from "/ui/format.js";
import { formatRoute, parseRoute, translateVaultPath } from "/ui/router.js";

export function aRouteSurvivesFormattingAndParsing(assertEqual) {
	for (const path of ["", "secret/", "secret/a b/100%/#?&=+", "secret/ü/%2F"]) {
		assertEqual(parseRoute(formatRoute(path, { namespace: "a/c", version: "" })), {
			path,
			query: { namespace: "a/c" },
		});
	}
	assertEqual(parseRoute("#/secret/50%").path, "secret/50%");
}

export function vaultBookmarksBecomeRoutes(assertEqual) {
	const routes = {
		"secrets/kv/show/team/db": "kv/team/db",
		"secrets/kv/list/team/": "kv/team/",
		"secrets/kv/kv/list": "kv/",
		"secrets/team%2Fkv/kv/a%2Fb/details": "team/kv/a/b",
		"secrets/pki/pki/overview": "pki/",
		"policy/acl/default": "sys/policies/acl/default",
		dashboard: "",
	};
	assertEqual(Object.keys(routes).map(translateVaultPath), Object.values(routes));
}

export function aLineDiffReproducesBothTexts(assertEqual) {
	// Every text of up to four lines out of two different ones.
	const texts = Array.from({ length: 31 }, (_, number) => [...(number + 1).toString(2).slice(1)].join("\n"));
	const select = (lines, omitted) =>
		lines
			.filter(({ sign }) => sign !== omitted)
			.map(({ text }) => text)
			.join("\n");
	for (const before of texts) {
		for (const after of texts) {
			const lines = diffLines(before, after);
			assertEqual([select(lines, "+"), select(lines, "-")], [before, after]);
		}
	}
	assertEqual(
		diffLines("a\nb\nc\nd", "x\nb\nc\ny")
			.map(({ sign }) => sign)
			.join(""),
		"-+  -+",
	);
}

export function anObjectDiffComparesTypesButNotOrder(assertEqual) {
	const changes = diffObjects(
		{ same: { a: 1, b: 2 }, typed: 1, constructor: "" },
		{ same: { b: 2, a: 1 }, typed: "1" },
	);
	assertEqual(
		changes.map(({ key, change }) => `${key} ${change}`),
		["constructor removed", "typed changed"],
	);
}

export function fieldValuesSurviveAForm(assertEqual) {
	const list = { type: "array", isCommaSeparated: true };
	const cases = [
		[list, ["a", "b"]],
		[list, ["Acme, Inc."]],
		[list, []],
		[{ type: "array" }, ["GRANT a, b\nTO c"]],
		[{ type: "array" }, ["one", "two"]],
		[{ type: "object" }, { a: "b=c" }],
		[{ type: "integer" }, -1],
		[{ type: "string" }, " text\n"],
	];
	for (const [field, value] of cases) assertEqual(parseField(field, formatField(field, value)), value);
	assertEqual([0, 90, 86400, 90000].map(formatDuration), ["0s", "1m30s", "1d", "25h"]);
}

export function anErrorBelongsToTheFirstFieldThatItNames(assertEqual) {
	const fields = ["name", "ttl", "max_ttl", "common_name"].map((name) => ({ name }));
	const find = (message) => findNamedField(fields, message)?.name;
	assertEqual(["max_ttl is below ttl", "common name a.b not allowed", "no issuer"].map(find), [
		"max_ttl",
		"common_name",
		undefined,
	]);
}

export function commandsCarryTheNamespaceAndNoSecret(assertEqual) {
	const request = { method: "POST", path: "a", body: { b: "@file", c: "secret" }, secrets: ["c"] };
	assertEqual(
		formatCLI(request, "x/y"),
		`VAULT_NAMESPACE=x/y strongroom write a - <<'EOF'\n{\n  "b": "@file",\n  "c": "<c>"\n}\nEOF`,
	);
	assertEqual(
		[/X-Vault-Namespace: x\/y/, /secret/].map((pattern) => pattern.test(formatCurl(request, "", "x/y"))),
		[true, false],
	);
}

export function onlyOperandsAreSeparatedFromFlags(assertEqual) {
	assertEqual(formatCLI({ cli: ["login", "-path=a"], operands: [] }), "strongroom login -path=a");
	assertEqual(formatCLI({ cli: ["read", "-a"], operands: ["-b", "c"] }), "strongroom read -a -- -b c");
	assertEqual(formatCLI({ cli: ["read", "-address=b"] }), "strongroom read -- -address=b");
}

export function noRuleIsOfferedForAPathWithAWildcardOrATemplate(assertEqual) {
	const hasRule = (path) => formatPolicy({ method: "GET", path }) !== null;
	assertEqual(["a/*", "a/b*", "a/+/b", "a/+", "+/a", "a/{{identity.entity.id}}", "a/${b}"].filter(hasRule), []);
	assertEqual(["a/b", "a/c++", "a/*/b", "a/{b}"].map(hasRule), [true, true, true, true]);
}
