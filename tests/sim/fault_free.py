"""Simulated clusters without random faults, for tests that inject their own."""

from sim.world import Plan, World

NEVER = 1e9


def build_fault_free_world(nodes: int = 3, seed: int = 1, **overrides: object) -> World:
    quiet: dict[str, object] = {"nodes": nodes, "drop": 0, "duplicate": 0, "delay_mean": 0.002, "delay_long": 0}
    quiet |= {"sync_mean": 0.0005, "sync_slow": 0, "die_at_point": 0, "crash_every": NEVER, "partition_every": NEVER}
    quiet |= {"change_every": NEVER, "checkpoint_every": NEVER, "full_every": NEVER}
    return World(seed, Plan(**{**quiet, **overrides}))


def leader(world: World, among: list[str] | None = None):
    names = among or list(world.nodes)
    leaders = [
        world.nodes[name].core
        for name in names
        if world.nodes[name].core and world.nodes[name].core.raft.is_established_leader
    ]
    return max(leaders, key=lambda core: core.raft.term, default=None)


def wait_for_leader(world: World, among: list[str] | None = None):
    assert world.run_for(5, lambda: leader(world, among) is not None)
    return leader(world, among)
