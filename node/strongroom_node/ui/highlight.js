// Split HCL, JSON and SQL into tokens for highlighting. Each group's name is the class of its tokens.

const SQL_KEYWORDS =
	"all alter and begin by cascade commit connect create database default delete drop end execute exists for from grant " +
	"identified if in insert into login not on or owned password privileges reassign revoke role schema select sequences " +
	"set tables to until update usage user valid where with";
const GRAMMARS = {
	hcl: /(?<comment>(?:#|\/\/).*|\/\*[\s\S]*?(?:\*\/|$))|(?<string>"(?:[^"\\\n]|\\.)*"?)|(?<number>\b(?:\d+|true|false)\b)|(?<keyword>\b[a-z_]\w*(?=[ \t]*["={]))/g,
	json: /(?<keyword>"(?:[^"\\\n]|\\.)*"(?=\s*:))|(?<string>"(?:[^"\\\n]|\\.)*"?)|(?<number>-?\b\d[\d.eE+-]*|\b(?:true|false|null)\b)/g,
	sql: new RegExp(
		String.raw`(?<comment>--.*|/\*[\s\S]*?(?:\*/|$))|(?<string>'[^']*'?|"[^"]*"?)|(?<number>\{\{\w+\}\}|\b\d+\b)|(?<keyword>\b(?:${SQL_KEYWORDS.replaceAll(" ", "|")})\b)`,
		"gi",
	),
};

/**
 * Return the lines of `text`, each as its tokens. An unknown language has only plain tokens.
 * @returns {{text: string, kind?: string}[][]}
 */
export function tokenize(text, language) {
	const lines = [[]];
	function append(source, kind) {
		source.split("\n").forEach((segment, index) => {
			if (index) lines.push([]);
			if (segment) lines.at(-1).push({ text: segment, kind });
		});
	}
	let position = 0;
	for (const match of GRAMMARS[language] ? text.matchAll(GRAMMARS[language]) : []) {
		append(text.slice(position, match.index));
		append(
			match[0],
			Object.keys(match.groups).find((kind) => match.groups[kind] !== undefined),
		);
		position = match.index + match[0].length;
	}
	append(text.slice(position));
	return lines;
}
