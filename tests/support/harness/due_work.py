"""Run a node's scheduled work to completion. The node's own loops never wait for external systems."""


async def revoke_all_due(worker):
    """Revoke what is due in an expiration worker, and run its tasks. Return the next due time, or None."""
    while True:
        next_due_time = await worker.scan_due()
        if not (await worker.revocation_queues.running.join() or await worker._tasks.running.join()):
            return next_due_time


async def run_due_jobs(scheduler):
    """Do the work that is due in all namespaces but root."""
    await scheduler.start_due_jobs()
    while await scheduler._jobs.join():
        await scheduler.start_due_jobs()
