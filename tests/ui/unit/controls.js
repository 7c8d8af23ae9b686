// The logic behind the shared controls.

import { parseDuration } from "/ui/components/duration.js";
import { sortRows } from "/ui/components/table.js";
import { formatCSV } from "/ui/csv.js";
import { tokenize } from "/ui/highlight.js";
import { groupByTopic } from "/ui/topics.js";

export function csvCellsAreNeverFormulas(equal) {
	equal(formatCSV([["=1+1", " +a", "-b", "@c", "\td", -1]]), `'=1+1,' +a,'-b,'@c,"'\td",-1\r\n`);
	equal(formatCSV([['a"b', "a,=b", "a;=b", "a\n=b", null]]), '"a""b","a,=b","a;\'=b","a\n=b",\r\n');
}

export function highlightingKeepsEveryCharacter(equal) {
	const text = 'path "a/*" { # <b>\n\n\tx = ["open\n/* 1\n2 */ GRANT \'{{name}}\' --';
	for (const language of ["hcl", "json", "sql", "unknown"]) {
		const lines = tokenize(text, language).map((tokens) => tokens.map((token) => token.text).join(""));
		equal(lines.join("\n"), text);
	}
	equal(
		tokenize('path "a/*" #', "hcl")[0].map(({ kind }) => kind),
		["keyword", null, "string", null, "comment"],
	);
}

export function durationsAreParsedOrRejected(equal) {
	equal(["1h30m", 90, "", "2d"].map(parseDuration), [5400, 90, 0, 172800]);
	equal(["soon", "1h30", "-1s"].map(parseDuration).map(Number.isNaN), [true, true, true]);
}

export function rowsWithoutValuesSortLast(equal) {
	const columns = [{ title: "Name", sortBy: (row) => row }];
	equal(sortRows([null, "a10", "a9"], columns, { column: "Name" }), ["a9", "a10", null]);
	equal(sortRows([null, "a9", "a10"], columns, { column: "Name", isDescending: true }), ["a10", "a9", null]);
}

export function everyFieldIsInOneTopic(equal) {
	const fields = ["token_ttl", "token_type", "bound_a", "bound_b", "tls_ca", "other"].map((name) => ({ name }));
	equal(
		groupByTopic(fields, { Constraints: ["bound_*"] }).map(([title, members]) => [title, members.length]),
		[
			["Constraints", 2],
			["Tokens", 2],
			["Other options", 2],
		],
	);
}
