// The changes that the user has submitted and that are still running.
//
// Each request goes to the route's current namespace. If that changed during a job, its remaining writes and its
// rollback would reach items of the same name in another namespace, so the shell first waits for the jobs.

const running = new Set();

/**
 * Run `task` as a job, and return its result.
 * @param {() => any} task
 */
export async function runJob(task) {
	const { promise, resolve } = Promise.withResolvers();
	running.add(promise);
	try {
		return await task();
	} finally {
		running.delete(promise);
		resolve();
	}
}

export const hasJobs = () => running.size > 0;

/** Resolve once no job is running. */
export async function waitForJobs() {
	while (hasJobs()) await Promise.all(running);
}
