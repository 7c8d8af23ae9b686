// Format values for people.

/** @type {[string, number][]} */
const UNITS = [
	["d", 86400],
	["h", 3600],
	["m", 60],
	["s", 1],
];
const ACRONYMS = Object.fromEntries(
	(
		"ACL ACME AIA AMI API ARN ARNs AWS CA CIDR CIDRs CN CRL CRLs CSR DN DNS Duo EAB EC2 GCE GCP HMAC HTTP IAM ID IDs IP JSON JWKS JWT KMS KV LDAP LDIF MFA NAS " +
		"OCSP OIDC OIDs Okta OTP OU PEM PingID PKI PSS QR SANs SSH STS TLS TOTP TSIG TTL URI URIs URL URLs VPC UPN SAN OID SPIFFE SQL SNI TCP UUID PGP RSA SHA DNs IPs JWTs TTLs OUs SSL SAML RP WebAuthn"
	)
		.split(" ")
		.map((word) => [word.toLowerCase(), word]),
);
const WORDS = { ...ACRONYMS, cas: "check-and-set" };

/** Format seconds exactly, in a form that the server accepts: `1h30m`. */
export function formatDuration(seconds) {
	let rest = Math.round(Math.abs(seconds));
	const parts = UNITS.map(([unit, size]) => {
		// The server accepts days only on their own.
		const count = unit === "d" && rest % size ? 0 : Math.floor(rest / size);
		rest -= count * size;
		return count ? `${count}${unit}` : "";
	});
	return (seconds < 0 ? "-" : "") + (parts.join("") || "0s");
}

/** @type {[string, number][]} */
const SPAN_UNITS = [
	["year", 31_536_000],
	["day", 86400],
	["hour", 3600],
	["minute", 60],
	["second", 1],
];
const findSpanUnit = (seconds) =>
	SPAN_UNITS.find(([, size]) => seconds >= size * (size > 60 ? 2 : 1)) ?? SPAN_UNITS.at(-1);

/** Format seconds exactly, as a setting needs: `2 hours 30 minutes`. */
export function formatSpan(seconds) {
	const [unit, size] = findSpanUnit(seconds);
	const rest = Math.round(seconds) % size;
	const first = pluralize(Math.floor(Math.round(seconds) / size), unit);
	return rest ? `${first} ${formatSpan(rest)}` : first;
}

/** Round a measured time, such as an age, to its largest unit: `3 hours`. */
export function formatRoundedSpan(seconds) {
	const [unit, size] = findSpanUnit(seconds);
	return pluralize(Math.round(seconds / size), unit);
}

/** Format an RFC 3339 time or milliseconds as `3 hours ago` or `in 2 days`. */
export function formatRelative(time, now = Date.now()) {
	const seconds = (new Date(time).getTime() - now) / 1000;
	if (Math.abs(seconds) < 10) return "just now";
	return seconds < 0 ? `${formatRoundedSpan(-seconds)} ago` : `in ${formatRoundedSpan(seconds)}`;
}

// toLocaleString with options would build this for each call, which is half the cost of a table's row.
const TIME_FORMAT = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" });

export function formatTime(time) {
	const date = new Date(time);
	return Number.isNaN(date.getTime()) ? String(date) : TIME_FORMAT.format(date);
}

/** Format the RFC 3339 times within a message of the server. */
export const formatTimesIn = (text) => text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, formatTime);

/** @param {number} bytes */
export function formatBytes(bytes) {
	const power = Math.min(4, Math.floor(Math.log2(bytes || 1) / 10));
	return `${Number((bytes / 1024 ** power).toFixed(1))} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export const pluralize = (count, noun, plural = `${noun}s`) =>
	`${count.toLocaleString("en")} ${count === 1 ? noun : plural}`;

const NAMES_MAX = 3;

/** List the first few of `names`. */
export const formatNames = (/** @type {string[]} */ names) =>
	names.slice(0, NAMES_MAX).join(", ") + (names.length > NAMES_MAX ? ", …" : "");

/** Turn a field name or path into a label: `token_max_ttl` becomes `Token max TTL`. */
export function formatLabel(name) {
	const words = name.split(/[-_/ ]+/).map((word) => (Object.hasOwn(WORDS, word) ? WORDS[word] : word));
	return words.join(" ").replace(/^./, (letter) => letter.toUpperCase());
}

/** Format any JSON value as text. */
export const formatValue = (value) => (typeof value === "string" ? value : JSON.stringify(value, null, 2));

/** Shorten each UUID in a text to its first group, which is enough to tell items apart. */
export const shortenUUIDs = (text) => text.replace(/\b([0-9a-f]{8})(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b/g, "$1…");
