// The databases that the engine supports: their addresses, their statement presets and their connection strings.

const quotePostgreSQL = (name) => `"${name.replaceAll('"', '""')}"`;
// In GRANT, `_` and `%` would also match other databases.
const quoteMySQL = (name) => `\`${name.replaceAll("`", "``").replace(/[\\_%]/g, "\\$&")}\``;
const formatHost = (host, port) => `${/^[\da-f]*:[\da-f:.]*$/i.test(host) ? `[${host}]` : host}:${port}`;
const LOGIN = "{{username}}:{{password}}";
const CREATE_ROLE = `CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'`;
const WRITE = "SELECT, INSERT, UPDATE, DELETE";
const READ_ONLY = "Read only";
const READ_WRITE = "Read and write";

function grantOnSchema(title, privileges, hasSequences) {
	const build = (schema) =>
		[
			`${CREATE_ROLE};`,
			`GRANT USAGE ON SCHEMA ${quotePostgreSQL(schema)} TO "{{name}}";`,
			`GRANT ${privileges} ON ALL TABLES IN SCHEMA ${quotePostgreSQL(schema)} TO "{{name}}";`,
			hasSequences && `GRANT USAGE ON ALL SEQUENCES IN SCHEMA ${quotePostgreSQL(schema)} TO "{{name}}";`,
		]
			.filter(Boolean)
			.join("\n");
	const help =
		"Covers the tables that exist when a user is created. For over 2,000 users at once, use a database role.";
	return { title, scope: "Schema", initial: () => "public", help, build };
}

const grantOnDatabase = (title, privileges) => ({
	title,
	scope: "Database",
	initial: (url) => url.match(/\)\/([^?]*)/)?.[1] ?? "",
	build: (database) =>
		`CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}';\nGRANT ${privileges} ON ${quoteMySQL(database)}.* TO '{{name}}'@'%';`,
});

const grantMongoDBRole = (title, role) => ({
	title,
	scope: "Database",
	initial: () => "",
	build: (db) => JSON.stringify({ db: "admin", roles: [{ role, db }] }),
});

// `@read` and `@write` include commands that ignore key patterns, such as FLUSHALL.
const grantOnKeys = (title, ...categories) => ({
	title,
	scope: "Key pattern",
	initial: () => "*",
	build: (pattern) => JSON.stringify([`~${pattern}`, ...categories, "+@connection", "-@dangerous"]),
});

/**
 * `locate` returns the fields of a connection for `{host, port, database, tls, ca}`, where `tls` is a key of TLS_MODES.
 * A preset builds `creation_statements` for its scope.
 */
export const PRODUCTS = [
	{
		title: "PostgreSQL",
		plugin: "postgresql-database-plugin",
		pattern: /^postgresql-/,
		port: 5432,
		hasDatabase: true,
		language: "sql",
		needs: "It needs CREATEROLE, and must own the tables or hold their privileges with the grant option.",
		locate: ({ database, tls, ca, host, port }) => ({
			connection_url: `postgresql://${LOGIN}@${formatHost(host, port)}/${encodeURIComponent(database)}?sslmode=${tls}`,
			tls_ca: ca,
		}),
		presets: [
			grantOnSchema(READ_ONLY, "SELECT", false),
			grantOnSchema(READ_WRITE, WRITE, true),
			{
				title: "Member of a database role",
				scope: "Database role",
				initial: () => "",
				help: "An existing role. The connection's account needs the admin option for it.",
				build: (role) => `${CREATE_ROLE} IN ROLE ${quotePostgreSQL(role)};`,
			},
		],
	},
	{
		title: "MySQL or MariaDB",
		plugin: "mysql-database-plugin",
		pattern: /^mysql-/,
		port: 3306,
		hasDatabase: true,
		language: "sql",
		needs: "It needs CREATE USER, and the privileges that it grants with the grant option.",
		locate: ({ database, tls, ca, host, port }) => ({
			connection_url: `${LOGIN}@tcp(${formatHost(host, port)})/${database}?tls=${{ "verify-full": true, require: "skip-verify", disable: false }[tls]}`,
			tls_ca: ca,
		}),
		presets: [grantOnDatabase(READ_ONLY, "SELECT"), grantOnDatabase(READ_WRITE, WRITE)],
	},
	{
		title: "MongoDB",
		plugin: "mongodb-database-plugin",
		pattern: /^mongodb-/,
		port: 27017,
		language: "json",
		needs: "A user of the admin database, with the role userAdminAnyDatabase.",
		locate: ({ tls, ca, host, port }) => ({
			connection_url: `mongodb://${LOGIN}@${formatHost(host, port)}/admin?tls=${tls !== "disable"}${tls === "require" ? "&tlsInsecure=true" : ""}`,
			tls_ca: ca,
		}),
		presets: [grantMongoDBRole(READ_ONLY, "read"), grantMongoDBRole(READ_WRITE, "readWrite")],
	},
	{
		title: "Redis or Valkey",
		plugin: "redis-database-plugin",
		pattern: /^(redis|valkey)-/,
		port: 6379,
		language: "json",
		needs: "It needs the rules +@admin +ping.",
		locate: ({ host, port, tls, ca }) => ({
			host,
			port,
			tls: tls !== "disable",
			insecure_tls: tls === "require",
			ca_cert: ca,
		}),
		presets: [grantOnKeys(READ_ONLY, "+@read"), grantOnKeys(READ_WRITE, "+@read", "+@write")],
	},
];

export const TLS_MODES = {
	"verify-full": "TLS, with a verified certificate",
	require: "TLS, without verification",
	disable: "No encryption",
};

/** Return the product of a connection, or undefined for an external plugin. */
export const findProduct = (connection) => PRODUCTS.find(({ pattern }) => pattern.test(connection?.plugin_name ?? ""));

/** Return a connection's address as a URL whose login is a template, or null if it has another form. */
function findURLTemplate({ connection_url: url, host, port, tls }) {
	if (!url) return host ? `${tls ? "rediss" : "redis"}://${LOGIN}@${formatHost(host, port)}` : null;
	const [, address, database, mode] = url.match(/@tcp\(([^)]+)\)\/([^?]*)(?:.*[?&]tls=([\w-]+))?/) ?? [];
	const query = { true: "?ssl-mode=VERIFY_IDENTITY", "skip-verify": "?ssl-mode=REQUIRED" }[mode] ?? "";
	if (address) return `mysql://${LOGIN}@${address}/${encodeURIComponent(database)}${query}`;
	const [, scheme, login = "", rest] = url.match(/^([\w+]+:\/\/)(?:([^/]*)@)?(.*)$/s) ?? [];
	if (!scheme || /[?&](user|password)=/.test(rest)) return null;
	return `${scheme}${login.includes("{{username}}") && login.includes("{{password}}") ? login : LOGIN}@${rest}`;
}

/** Return the server of a connection, for a list. */
export const formatServer = ({ connection_details: details }) =>
	findURLTemplate(details ?? {})?.replace(/^[^/]*\/\/[^/]*@|\?.*$/g, "") ?? "–";

/** Return the URL with which a role's user logs in, or null if it cannot be derived. */
export function formatConnectionString(connection, role, credentials) {
	const template = findProduct(connection) && findURLTemplate(connection.connection_details);
	if (!template || !credentials.password) return null;
	const url = template.replace(/\{\{(username|password)\}\}/g, (_, name) => encodeURIComponent(credentials[name]));
	if (!url.startsWith("mongodb")) return url;
	try {
		const [base, query] = url.split("?");
		const parameters = new URLSearchParams(query);
		parameters.set("authSource", JSON.parse(role.creation_statements[0]).db || "admin");
		return `${base}?${parameters}`;
	} catch {
		return null; // the statement is in base64
	}
}
