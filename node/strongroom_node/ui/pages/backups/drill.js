// Run a failover drill, and watch its reads and writes.

import { send, write } from "../../api.js";
import { Badge, Button, Notice } from "../../components/basics.js";
import { TimeChart } from "../../components/chart.js";
import { openDialog } from "../../components/dialog.js";
import { JobForm, SelectField, TextField } from "../../components/job_form.js";
import { NodeLink } from "../../components/node_link.js";
import { Section, Time } from "../../components/page.js";
import { Steps } from "../../components/steps.js";
import { Properties } from "../../components/table.js";
import { formatLabel, pluralize } from "../../format.js";
import { formatNode, formatNodesIn } from "../../node_names.js";
import { h, redraw } from "../../render.js";
import { currentRoute } from "../../router.js";
import { createMeasurements, DRILL, DRILL_KEY, measureDrill } from "./drill_load.js";
import { buildTimeline, findLongestGap, GAP_SECONDS_MAX, listProblems } from "./drill_report.js";

const PHASES = ["warm-up", "fault", "recovery", "verification"];
const KINDS = { "step-down": "Step-down, as in a planned restart", silence: "Silence, as of a frozen host" };
const LEAVE = {
	title: "Stop measuring the drill?",
	text: "You get no result. A fault that has started runs to its end.",
	action: "Stop",
};

async function finishDrill(state, run, signal) {
	await measureDrill(run, signal);
	// After a failure, the cluster removes the mount by itself. The user may have opened another namespace by now.
	await send({ method: "DELETE", path: DRILL, namespace: "" }).catch(() => {});
	if (!signal.aborted) await state.refresh();
	run.phase = "done";
	redraw();
}

function SilentNodeWarning({ active_node: active, api_addresses: addresses }) {
	const standby = Object.values(addresses).find((address) => address && address !== addresses[active]);
	return Notice(
		"warning",
		"This page is served by the node that goes silent. Without a load balancer in between, the drill will measure ",
		"the whole silence as a gap.",
		standby && [" Run it on a standby: ", NodeLink({ address: standby, path: currentRoute().path })],
	);
}

/** Show the plan. Resolve to the server's description of the drill, if the user starts it. */
function planDrill({ drill, leader }) {
	const form = { kind: "step-down", seconds: "5" };
	const isSilence = () => form.kind === "silence";
	async function submit(close) {
		const { data } = await write(DRILL, { kind: form.kind, ...(isSilence() && { seconds: Number(form.seconds) }) });
		close(data);
	}
	return openDialog("Run a failover drill", (close) =>
		JobForm(
			{ state: form, action: "Start the drill", submit: () => submit(close) },
			SelectField(form, "kind", "Fault", Object.entries(KINDS)),
			isSilence() &&
				TextField(form, "seconds", "Seconds of silence", { type: "number", min: 1, max: 30, required: true }),
			h(
				"p",
				null,
				"The active node, ",
				h("strong", null, formatNode(drill.active_node)),
				isSilence() ? ", stops responding to the others. " : ", transfers its leadership. ",
				"The failover is real, and other clients notice it too. Keep this tab visible: it reads and writes on a ",
				`temporary mount. The drill passes if no write is lost, no gap exceeds ${GAP_SECONDS_MAX} s, `,
				"and most other requests succeed.",
			),
			isSilence() && leader.is_self && SilentNodeWarning(drill),
		),
	);
}

function describeSuccessor({ node, successor, state }) {
	if (successor && successor !== node) return `${formatNode(successor)} took over from ${formatNode(node)}`;
	return state === "completed" ? `${formatNode(node)} stayed active` : `On ${formatNode(node)}`;
}

function Outcome({ drill, load }) {
	const problems = listProblems(drill, load);
	if (problems.length) return Notice("danger", h("strong", null, "Failed"), `: ${problems.join(" ")}`);
	const writes = pluralize(load.acknowledged.length, "acknowledged write");
	return Notice(
		"ok",
		h("strong", null, "Passed"),
		`: all ${writes} were read back, and no gap exceeded ${GAP_SECONDS_MAX} s.`,
	);
}

function summarize(samples, load) {
	const failed = samples.filter(({ isFailed }) => isFailed).length;
	return `${samples.length}, ${failed || "none"} failed, longest gap ${findLongestGap(samples, load).toFixed(2)} s`;
}

const Run = (run) => [
	h(
		"div",
		{ "aria-live": "polite" },
		run.phase === "done"
			? Outcome(run)
			: Steps(["Warm-up", "Fault", "Recovery", "Verification"], PHASES.indexOf(run.phase)),
	),
	h(
		"div",
		{ class: "card stack tight", oncreate: (card) => card.scrollIntoView({ block: "center" }) },
		h("h3", null, "Requests per second"),
		TimeChart({ label: "Requests per second", kind: "bars", empty: "Starting…", ...buildTimeline(run.load) }),
	),
];

const Latest = (latest) => [
	Badge({ completed: "ok", aborted: "warning" }[latest.state] ?? "info", formatLabel(latest.state)),
	` ${describeSuccessor(latest)} in a ${latest.kind}, `,
	Time(latest.start_time),
	latest.abort_reason && `: ${formatNodesIn(latest.abort_reason)}`,
];

/** Create the section. `state` is the page's. */
export function createDrillSection(state, page) {
	let run = null;
	const isRunning = () => Boolean(run) && run.phase !== "done";
	page.questions.push(() => isRunning() && LEAVE);
	async function onclick() {
		const drill = await planDrill(state);
		if (!drill) return;
		run = { drill, phase: "warm-up", load: createMeasurements() };
		finishDrill(state, run, page.signal);
	}
	function view() {
		const { ready, reason, latest } = state.drill;
		const canRun = state.can(DRILL, "update", "delete", "sudo") && state.can(DRILL_KEY, "create", "read");
		return Section(
			{ title: "Failover drill", actions: canRun && ready && !isRunning() && Button({ onclick }, "Run a drill") },
			run && Run(run),
			Properties([
				run && ["Reads", summarize(run.load.reads, run.load)],
				run && ["Writes", summarize(run.load.writes, run.load)],
				!isRunning() && ["Last drill", latest ? Latest(latest) : "None"],
				!isRunning() && [
					"Next drill",
					ready ? Badge("ok", "A standby can take over") : [Badge("", "Not ready"), " ", formatNodesIn(reason ?? "")],
				],
			]),
		);
	}
	return { view, isRunning };
}
