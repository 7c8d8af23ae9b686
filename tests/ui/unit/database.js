import { allowsRole } from "/ui/pages/database/common.js";
import { formatConnectionString, formatServer, PRODUCTS } from "/ui/pages/database/products.js";

export function connectionStringsHaveTheLoginOfTheNewUser(assertEqual) {
	const login = "{{username}}:{{password}}";
	const role = { creation_statements: ['{"db": "shop"}'] };
	const cases = [
		["postgresql", `postgresql://${login}@db/a?sslmode=require`, "postgresql://u:p%40%24%26@db/a?sslmode=require"],
		["postgresql", "postgres://admin:{{password}}@db/a", "postgres://u:p%40%24%26@db/a"],
		["postgresql", "postgres://db/a?user=admin", null],
		["postgresql", "host=db user={{username}}", null],
		["mysql", `${login}@tcp(db:3306)/a?tls=true`, "mysql://u:p%40%24%26@db:3306/a?ssl-mode=VERIFY_IDENTITY"],
		["mongodb", `mongodb://${login}@a,b/admin?tls=true`, "mongodb://u:p%40%24%26@a,b/admin?tls=true&authSource=shop"],
		["redis", undefined, "rediss://u:p%40%24%26@[::1]:6379"],
		["other", `other://${login}@db`, null],
	];
	for (const [name, url, expected] of cases) {
		const details = url ? { connection_url: url } : { host: "::1", port: 6379, tls: true };
		const connection = { plugin_name: `${name}-database-plugin`, connection_details: details };
		assertEqual(formatConnectionString(connection, role, { username: "u", password: "p@$&" }), expected);
	}
	assertEqual(formatServer({ connection_details: { connection_url: cases[0][1] } }), "db/a");
}

export function mySQLPresetsGrantOnExactlyOneDatabase(assertEqual) {
	assertEqual(
		PRODUCTS[1].presets[0].build("a_b`%").split("\n")[1],
		"GRANT SELECT ON `a\\_b``\\%`.* TO '{{name}}'@'%';",
	);
}

export function allowedRolesHaveOnlyTheStarAsAWildcard(assertEqual) {
	const allows = (name) => allowsRole({ allowed_roles: ["a.b", "team-*"] }, name);
	assertEqual(["a.b", "team-x", "axb", "a.bc", "team"].map(allows), [true, true, false, false, false]);
}
