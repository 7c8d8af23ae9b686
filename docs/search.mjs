// Print the first three results of the manual's search for each argument: `make site; node docs/search.mjs "lost quorum"`.

import { readFileSync } from "node:fs";
import { runInThisContext } from "node:vm";

const RESULTS_MAX = 3;

for (const name of ["search.js", "index.js"]) {
	runInThisContext(readFileSync(new URL(`../build/site/assets/${name}`, import.meta.url), "utf8"));
}
const search = globalThis.createSearch(globalThis.manualSections);
for (const query of process.argv.slice(2)) {
	console.log(query);
	for (const { url, title } of search(query).slice(0, RESULTS_MAX)) console.log(`  ${url}  ${title}`);
}
