// Browser features that TypeScript's library does not declare yet.

interface JSON {
	rawJSON?(text: string): object;
	isRawJSON?(value: unknown): boolean;
}
