// Web storage throws in a sandboxed page, and the theme expects it. The manual has nothing to remember.

for (const name of ["localStorage", "sessionStorage"]) {
	Object.defineProperty(window, name, { value: { getItem: () => null, setItem() {}, removeItem() {} } });
}
