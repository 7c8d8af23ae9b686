// Ranks the manual's sections for a query with BM25. These are classic scripts: a sandboxed page cannot load modules.

const STOP_WORDS = new Set(
	`a about after am an and any anyone are as at be before being but by can could did do does doesn don for from get
	getting had has have how i if in into is it its just like me must my need now of on one or our possible s should so
	some somebody someone something t than that the their them there they this to us want was way we were what when
	where which why will with would you your`.split(/\s+/),
);
/** These words frame a question more often than they name its subject, as in "Does it support LDAP?". */
const WEAK_WORDS = `actually again all already also always another anything available back bad basic best better
	between both check come different each easiest easy either else enough even ever every everything exact fastest find
	first give go good handle happen help instead keep know let long look make many mean more most much new next no not
	official only other out over own part pass people properly put quick really recommend right run same say see several
	simple simplest still strongroom support take tell thing though through too try two up use used using very well
	while who without work`;
const WEAK_WORD_WEIGHT = 0.4;
/** Expressions whose words mean something else on their own. Each becomes one word, in the manual and in a query. */
const EXPRESSIONS = {
	backup: /\bback(?:s|ed|ing)?[ -]up\b/g,
	cli: /\bcommand[ -]line\b/g,
	disable: /\bturn(?:s|ed|ing)? off\b/g,
	enable: /\bturn(?:s|ed|ing)? on\b/g,
	ha: /\bhigh(?:ly)?[ -]availab(?:le|ility)\b/g,
	login: /\b(?:log(?:s|ged|ging)?|sign(?:s|ed|ing)?)[ -]in(?:to)?\b/g,
	logout: /\b(?:log(?:s|ged|ging)?|sign(?:s|ed|ing)?)[ -]out\b/g,
	mfa: /\b(?:two|multi|second)[ -]factor\b/g,
	quickstart: /\b(?:quick start|get(?:ting)? started)\b/g,
	rollback: /\broll(?:s|ed|ing)? back\b/g,
	setup: /\bset(?:s|ting)?[ -]up\b/g,
	shortlived: /\bshort[ -]lived\b/g,
	sso: /\bsingle sign[ -]on\b/g,
	v1: /\bversion 1\b/g,
	v2: /\bversion 2\b/g,
};
/** Each line has words that readers use for one thing. A word may be in several lines. */
const SYNONYMS = `
accident accidentally mistake
add create new
admin administrator
alert notify notification warn
allow grant give permit
app application program service
approve approval signoff
auth authenticate login logon signin
automatic auto
backup snapshot
big large size
boot startup daemon systemd
certificate cert
change rotate reset replace
change update edit modify
cli terminal
colleague coworker teammate developer
config configure setup
corrupt corruption damaged
cost price pricing paid free
crash fail die kill
credential password
database db
datacenter region site
debian ubuntu linux
delete remove erase destroy
denied forbidden 403
difference different differ compare versus vs
down outage unavailable unreachable offline
employee person people staff user
env environment
example sample tutorial
expire expiry ttl lifetime
folder directory
gone lost lose forgot missing disappear
ha redundancy redundant resilient
install download
k8s kubernetes
leak exposed compromised
leave left quit offboard
library sdk
mac macos macbook
maximum max limit
memory ram
mfa 2fa
migrate move switch
monitor metrics observability
node server machine host
old previous earlier history
passkey yubikey fido2 webauthn
permission access privilege
postgres postgresql
problem error troubleshoot debug
prod production
read fetch retrieve
renew extend refresh
restart reboot
restore recover
restrict limit prevent block
revoke invalidate cancel
rollback downgrade revert
rotate schedule periodic
search find
secure safe security
see view show list
setup install deploy
slow latency
ssl tls https
sso oidc
steal stolen theft
stop shutdown
store save put
team group
temporary dynamic shortlived
tenant tenancy namespace
ui gui interface dashboard browser console frontend
undo undelete
update upgrade
var variable
verify validate test
version release`;
const SYNONYM_WEIGHT = 0.6;
/** A page's other sections rank lower, so that the first results offer different pages. */
const REPEATED_PAGE_WEIGHT = 0.5;
const RESULTS_PER_PAGE_MAX = 2;
/** How much a term counts in a section's heading and in its page's title. In a text of average length, it counts 1. */
const HEADING_WEIGHT = 3;
const PAGE_TITLE_WEIGHT = 2;
const PREFIX_WEIGHT = 0.5;
/** Two adjacent words of the query count as a further term where a heading has them side by side. */
const PAIR_WEIGHT = 0.3;
/** The bonus if a heading and its page's title have only words of the query. Further words would narrow the subject. */
const HEADING_BONUS = 0.7;
const PHRASE_BONUS = 0.5;
/** Most questions are about the basics, but the pages for specialists mention the same words. */
const PAGE_WEIGHTS = [
	[/^(developers\/|evaluate|concepts\/(overview|tokens)|tutorials\/first-secret)/, 1.2],
	[/^(CHANGELOG|deploy\/runbooks\/Strongroom|concepts\/threat-model|reference\/api\/(?!index))/, 0.7],
	[/^reference\/(agent-configuration|budgets|cli|log-events|raft-events|takeover|upgrades)/, 0.7],
	[/^index.html#|#(clean-up|next-steps|start-a-dev-server.*)$/, 0.6],
];
const COMPOUND_PART_LENGTH_MIN = 3;
const SATURATION = 1.6;
const LENGTH_NORMALIZATION = 0.75;

const stemByWord = new Map();

/** Remove a word's inflection and common suffixes, so that "configured" matches "configuration". */
function findStem(word) {
	if (!stemByWord.has(word)) {
		const stem = word
			.replace(/(?<=\w{3})(?:ies|ied|es|(?<![su])s)$/, "")
			.replace(/(?<=\w{5})(?:ically|ly)$/, "")
			.replace(/(?<=\w{5})(?:at(?:ion|ing|ed|e)?|ment|ic)$|(?<=\w{3})(?:ion|ing|ed|e|y)$/, "") // codespell:ignore ment
			.replace(/(?<=\w{2})([gnpt])\1$/, "$1");
		stemByWord.set(word, stem);
	}
	return stemByWord.get(word);
}

/** Split a text into stems. A name such as `retry_join` yields its parts and itself. */
function splitTerms(text) {
	let folded = text.toLowerCase();
	for (const [word, expression] of Object.entries(EXPRESSIONS)) folded = folded.replace(expression, word);
	return (folded.match(/[\p{L}\p{N}_]+/gu) ?? [])
		.flatMap((word) => (word.includes("_") ? [word, ...word.split("_")] : word))
		.filter((word) => word && !STOP_WORDS.has(word))
		.map(findStem);
}

function listPairs(terms) {
	return terms.slice(1).map((term, index) => `${terms[index]} ${term}`);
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

/** Return the weighted frequency of each term in each section. */
function buildPostings(sections) {
	const meanLength = sections.reduce((sum, section) => sum + section.text.length, 0) / sections.length;
	const postings = new Map();
	for (const section of sections) {
		const length = 1 - LENGTH_NORMALIZATION + (LENGTH_NORMALIZATION * section.text.length) / meanLength;
		const heading = splitTerms(section.title);
		const fields = [
			[[...heading, ...listPairs(heading)], HEADING_WEIGHT],
			[splitTerms(section.page), PAGE_TITLE_WEIGHT],
			[splitTerms(section.text), 1 / length],
		];
		for (const [terms, weight] of fields) {
			for (const term of terms) {
				if (!postings.has(term)) postings.set(term, new Map());
				postings.get(term).set(section, (postings.get(term).get(section) ?? 0) + weight);
			}
		}
	}
	return postings;
}

/** Return the factor for a section's score, from its heading, its kind of page, and the query as a whole. */
function weighSection({ title, page, text, url }, phrase, queryTerms) {
	const heading = [...new Set(splitTerms(`${page} ${title}`))];
	const headingShare = heading.filter((term) => queryTerms.has(term)).length / (heading.length || 1);
	const hasPhrase = `${title} ${text}`.toLowerCase().includes(phrase);
	const isPathMatch = phrase.includes("/") && title.includes(phrase);
	const pageWeight = isPathMatch ? 1 : (PAGE_WEIGHTS.find(([pages]) => pages.test(url))?.[1] ?? 1);
	return pageWeight * (1 + HEADING_BONUS * headingShare) * (hasPhrase ? 1 + PHRASE_BONUS : 1);
}

/** Index the sections, and return a function from a query to the matching sections, best first. */
globalThis.createSearch = (sections) => {
	const postings = buildPostings(sections);
	const vocabulary = [...postings.keys()].filter((term) => !term.includes(" "));
	const synonyms = SYNONYMS.split("\n").map(splitTerms);
	const weakTerms = new Set(splitTerms(WEAK_WORDS));

	/** Return the weight of each term that counts as an occurrence of a query's term. */
	function listVariants(term, allowsPrefix) {
		const completions = allowsPrefix ? vocabulary.filter((other) => other.startsWith(term)) : [];
		const related = synonyms.filter((terms) => terms.includes(term)).flat();
		const weight = weakTerms.has(term) ? WEAK_WORD_WEIGHT : 1;
		return new Map([
			...completions.map((other) => [other, weight * PREFIX_WEIGHT]),
			...related.map((other) => [other, weight * SYNONYM_WEIGHT]),
			[term, weight],
		]);
	}

	/** Score each section by its best variant. All share one rarity, or a rare synonym would outrank the term itself. */
	function scoreVariants(variants) {
		const scores = new Map();
		const sizes = [...variants].map(([term, weight]) => (postings.get(term)?.size ?? 0) * weight);
		const rarity = Math.log(1 + (sections.length * Math.max(...variants.values())) / Math.max(...sizes));
		for (const [term, weight] of variants) {
			for (const [section, count] of postings.get(term) ?? []) {
				scores.set(section, Math.max(scores.get(section) ?? 0, (weight * rarity * count) / (count + SATURATION)));
			}
		}
		return scores;
	}

	/** Split a compound that the manual writes as two words, such as "loadbalancer". */
	function splitCompound(term) {
		if (scoreVariants(listVariants(term, true)).size) return term;
		for (let end = term.length - COMPOUND_PART_LENGTH_MIN; end >= COMPOUND_PART_LENGTH_MIN; end--) {
			const parts = [...splitTerms(term.slice(0, end)), term.slice(end)];
			if (parts.every((part) => postings.has(part))) return parts;
		}
		return term;
	}

	return (query) => {
		const terms = [...new Set(splitTerms(query).flatMap(splitCompound))];
		const isIncomplete = !query.trimEnd().endsWith("?");
		const termVariants = terms.map((term) => listVariants(term, isIncomplete && term === terms.at(-1)));
		const pairVariants = listPairs(terms).map((pair) => new Map([[pair, PAIR_WEIGHT]]));
		const totals = new Map();
		for (const variants of [...termVariants, ...pairVariants]) {
			for (const [section, score] of scoreVariants(variants)) totals.set(section, (totals.get(section) ?? 0) + score);
		}
		const phrase = query.trim().toLowerCase();
		const queryTerms = new Set(termVariants.flatMap((variants) => [...variants.keys()]));
		return rank(
			[...totals].map(([section, total]) => ({ section, score: total * weighSection(section, phrase, queryTerms) })),
		);
	};
};
