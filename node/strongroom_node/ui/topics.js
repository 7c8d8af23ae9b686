// Sort the optional fields of a form into sections.

// Vault's engines, auth methods and plugins all name these fields alike.
const SHARED_TOPICS = {
	Tokens: ["token_*", "alias_metadata"],
	"Automatic rotation": ["rotation_*", "disable_automated_rotation"],
	TLS: ["*tls*", "*ca_cert", "*_ca_pem", "client_cert", "client_key"],
};
const TOPIC_FIELDS_MIN = 2;

const isMatch = (pattern, name) =>
	new RegExp(`^${pattern.replace(/[^\w*]/g, "\\$&").replaceAll("*", ".*")}$`).test(name);

/**
 * Return `[title, fields]` for each section. `topics` has the glob patterns of each title; the first match counts.
 * @param {any[]} fields
 * @param {Record<string, string[]>} [topics]
 * @returns {[string, any[]][]}
 */
export function groupByTopic(fields, topics = {}) {
	const candidates = [...Object.entries(topics), ...Object.entries(SHARED_TOPICS)];
	const findTitle = (field) =>
		field.topic ?? candidates.find(([, patterns]) => patterns.some((pattern) => isMatch(pattern, field.name)))?.[0];
	const groups = new Map(candidates.map(([title]) => [title, []]));
	for (const field of fields) groups.set(findTitle(field), [...(groups.get(findTitle(field)) ?? []), field]);
	const sections = [...groups].filter(([title, members]) => title && members.length >= TOPIC_FIELDS_MIN);
	const rest = fields.filter((field) => !sections.some(([, members]) => members.includes(field)));
	if (rest.length) sections.push([sections.length ? "Other options" : "More options", rest]);
	return sections;
}
