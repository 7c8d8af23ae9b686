import { buildRules, checkRules, scanRules } from "/ui/pages/policies/rules.js";

const MOUNTS = [
	{ path: "v2/", type: "kv", options: { version: "2" } },
	{ path: "v1/", type: "kv", options: null },
];

export function onlyRulesThatCannotWorkGetAWarning(assertEqual) {
	const count = (path, capability = "read", other = "") =>
		checkRules(`path "${path}" { capabilities = ["${capability}"] }\n${other}`, MOUNTS).length;
	for (const path of ["v2/*", "v2/da*", "v2/+/a", "v2/data/a", "v2/config", "v1/a", "v22/a"])
		assertEqual(count(path), 0);
	for (const path of ["v2/a", "/v2/a/*", "v2/database/*", "v1/*/a"]) assertEqual(count(path), 1);
	assertEqual(count("v2/data/*", "list"), 1);
	assertEqual(count("v2/data/*", "list", 'path "v2/metadata/*" {}'), 0);
	assertEqual(count("a", "read", '# path "v2/a" {}'), 0);
}

export function builtRulesFollowTheMountsVersion(assertEqual) {
	const build = (path, level) =>
		scanRules(buildRules({ path, level, capabilities: ["update"] }, MOUNTS)).map((rule) =>
			[rule.path, ...rule.capabilities.map(({ name }) => name)].join(" "),
		);
	assertEqual(build("v2/a/", "Read"), [
		"v2/data/a/* read",
		"v2/metadata/a/* read list",
		"v2/delete/a/*",
		"v2/undelete/a/*",
		"v2/destroy/a/*",
	]);
	const overrides = ["v2/delete/a", "v2/undelete/a", "v2/destroy/a"];
	assertEqual(build("v2/a", "Read"), ["v2/data/a read", "v2/metadata/a read", ...overrides]);
	assertEqual(build("v2/a", "Read and write").slice(2), overrides);
	assertEqual(build("v2/a/", "Read, write and delete").slice(4), [
		"v2/destroy/a/*",
		"sys/move update",
		"sys/undo update",
	]);
	assertEqual(build("v1/a/", "Read, write and delete"), ["v1/a/* create read update delete list"]);
	assertEqual(build("v1/a/", "Read"), ["v1/a/* read list"]);
	assertEqual(build("pki/issue/web", "Read"), ["pki/issue/web update"]);
	assertEqual(build("v2/a/", "Deny").length, 6);
}
