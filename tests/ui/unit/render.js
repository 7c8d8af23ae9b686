import { h, render } from "/ui/render.js";

function inContainer(test) {
	const container = document.body.appendChild(document.createElement("div"));
	try {
		test(container);
	} finally {
		container.remove();
	}
}

export function focusSelectionAndTextSurviveListChanges(assertEqual) {
	const List = (keys) =>
		h(
			"ul",
			null,
			[...keys].map((key) => h("li", { key }, h("input", { id: `row-${key}` }))),
		);
	// Insert, remove, move down, move up, reverse.
	for (const keys of ["xabcd", "acd", "abdc", "cabd", "dcba"]) {
		inContainer((container) => {
			render(List("abcd"), container);
			const input = document.getElementById("row-c");
			input.focus();
			input.value = "typed";
			input.setSelectionRange(1, 3);
			render(List(keys), container);
			assertEqual([...container.querySelectorAll("input")].map(({ id }) => id.at(-1)).join(""), keys);
			assertEqual(
				[document.activeElement === input, input.value, input.selectionStart, input.selectionEnd],
				[true, "typed", 1, 3],
			);
		});
	}
}

export function aConditionalSiblingDoesNotReplaceAnInput(assertEqual) {
	inContainer((container) => {
		render([false, h("input")], container);
		const input = container.querySelector("input");
		render([h("p", null, "error"), h("input")], container);
		assertEqual(container.querySelector("input") === input, true);
	});
}

export function stringsAreTextAndValuesAreNotAttributes(assertEqual) {
	inContainer((container) => {
		render([h("p", { title: '"><b>' }, "<b>", 0), h("input", { value: "secret", disabled: true })], container);
		assertEqual(
			[container.textContent, container.querySelector("b"), container.outerHTML.includes("secret")],
			["<b>0", null, false],
		);
		render([h("p"), h("input", { value: "" })], container);
		assertEqual(container.outerHTML, "<div><p></p><input></div>");
	});
}
