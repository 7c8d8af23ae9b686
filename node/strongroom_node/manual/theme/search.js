// Ranks the manual's sections for a query with BM25. These are classic scripts: a sandboxed page cannot load modules.

const STOP_WORDS = new Set(
	`a about after an and are as at be before being but by can do does for from get getting has have how i if in into is
	it its me must my need now of on or our s should someone t that the their there this to want was we what when where
	which why will with you your`.split(/\s+/),
);
/** Each line has words that readers use for one thing. */
const SYNONYMS = `
accident accidentally mistake
add create new
allow grant give permit
app application program service
backup snapshot
certificate cert
change rotate reset replace
corrupt corruption damaged
datacenter region site
delete remove erase destroy
denied forbidden 403
employee person people staff user
env environment
expire expiry ttl lifetime
gone lost forgot missing
k8s kubernetes
login logon signin authenticate
mfa 2fa
memory ram
node server machine host
postgres postgresql
prod production
restore recover
rollback downgrade revert
slow latency
sso oidc
ssl tls https
team group
undo undelete
update upgrade
var variable`;
const SYNONYM_WEIGHT = 0.6;
/** A page's other sections rank lower, so that the first results offer different pages. */
const REPEATED_PAGE_WEIGHT = 0.5;
const RESULTS_PER_PAGE_MAX = 2;
const HEADING_WEIGHT = 6;
const PAGE_TITLE_WEIGHT = 2;
const PREFIX_WEIGHT = 0.5;
/** The API pages repeat the same words for each path, and would otherwise displace the guides. */
const API_WEIGHT = 0.6;
const COMPOUND_PART_LENGTH_MIN = 3;
const SATURATION = 1.6;
const LENGTH_NORMALIZATION = 0.5;

/** Split a text into stems. A name such as `retry_join` yields its parts and itself. */
function splitTerms(text) {
	const words = text.toLowerCase().match(/[\p{L}\p{N}_]+/gu) ?? [];
	return words
		.flatMap((word) => (word.includes("_") ? [word, ...word.split("_")] : word))
		.filter((word) => word && !STOP_WORDS.has(word))
		.map((word) =>
			word.replace(/(?<=\w{3})(?:ies|ied|ions?|ing|ed|es|e|y|(?<!s)s)$/, "").replace(/(?<=\w{2})([gnpt])\1$/, "$1"),
		);
}

/** Return the sections of the matches, best first. A section that also matches as a task appears once. */
function rank(matches) {
	const compare = (a, b) => b.score - a.score;
	const countByPage = new Map();
	const matchByURL = new Map();
	for (const { section, score } of matches.sort(compare)) {
		const count = countByPage.get(section.page) ?? 0;
		if (matchByURL.has(section.url) || count === RESULTS_PER_PAGE_MAX) continue;
		matchByURL.set(section.url, { section, score: score * (count ? REPEATED_PAGE_WEIGHT : 1) });
		countByPage.set(section.page, count + 1);
	}
	return [...matchByURL.values()].sort(compare).map((match) => match.section);
}

/** Index the sections, and return a function from a query to the matching sections, best first. */
globalThis.createSearch = (sections) => {
	const postings = new Map();
	for (const section of sections) {
		const fields = { text: 1, title: HEADING_WEIGHT, page: PAGE_TITLE_WEIGHT };
		for (const [field, weight] of Object.entries(fields)) {
			for (const term of splitTerms(section[field])) {
				if (!postings.has(term)) postings.set(term, new Map());
				postings.get(term).set(section, (postings.get(term).get(section) ?? 0) + weight);
			}
		}
	}
	const meanLength = sections.reduce((sum, section) => sum + section.text.length, 0) / sections.length;

	function scoreTerm(term, allowsPrefix) {
		const counts = new Map(postings.get(term));
		for (const [other, otherCounts] of allowsPrefix ? postings : []) {
			if (other === term || !other.startsWith(term)) continue;
			for (const [section, count] of otherCounts) {
				counts.set(section, Math.max(counts.get(section) ?? 0, count * PREFIX_WEIGHT));
			}
		}
		const rarity = Math.log(1 + sections.length / counts.size);
		return [...counts].map(([section, count]) => {
			const length = 1 - LENGTH_NORMALIZATION + (LENGTH_NORMALIZATION * section.text.length) / meanLength;
			return { section, score: (rarity * count) / (count + SATURATION * length) };
		});
	}

	const synonyms = SYNONYMS.split("\n").map(splitTerms);
	function scoreWithSynonyms(term, allowsPrefix) {
		const scores = new Map(scoreTerm(term, allowsPrefix).map(({ section, score }) => [section, score]));
		for (const synonym of synonyms.find((terms) => terms.includes(term)) ?? []) {
			for (const { section, score } of scoreTerm(synonym, false)) {
				scores.set(section, Math.max(scores.get(section) ?? 0, score * SYNONYM_WEIGHT));
			}
		}
		return scores;
	}

	/** Split a compound that the manual writes as two words, such as "loadbalancer". */
	function splitCompound(term) {
		if (scoreWithSynonyms(term, true).size) return term;
		for (let end = term.length - COMPOUND_PART_LENGTH_MIN; end >= COMPOUND_PART_LENGTH_MIN; end--) {
			const parts = [...splitTerms(term.slice(0, end)), term.slice(end)];
			if (parts.every((part) => postings.has(part))) return parts;
		}
		return term;
	}

	return (query) => {
		const terms = [...new Set(splitTerms(query).flatMap(splitCompound))];
		const phrase = query.trim().toLowerCase();
		const matches = new Map();
		for (const term of terms) {
			for (const [section, score] of scoreWithSynonyms(term, term === terms.at(-1))) {
				const match = matches.get(section) ?? { section, score: 0, terms: 0 };
				matches.set(section, { section, score: match.score + score, terms: match.terms + 1 });
			}
		}
		for (const match of matches.values()) {
			const { title, text, page } = match.section;
			const isPathMatch = phrase.includes("/") && title.includes(phrase);
			match.score *= match.terms * (page.startsWith("API: ") && !isPathMatch ? API_WEIGHT : 1);
			if (`${title} ${text}`.toLowerCase().includes(phrase)) match.score *= 1.5;
		}
		return rank([...matches.values()]);
	};
};
