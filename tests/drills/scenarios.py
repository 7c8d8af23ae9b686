"""The drills by name."""

from functools import partial

from drills import (
    certificates,
    clients,
    clocks,
    databases,
    disks,
    members,
    moves,
    processes,
    sites,
    slow_disks,
    snapshots,
    stalls,
    upgrades,
)
from drills.links import partitions, slow_links
from drills.overload import bursts
from drills.overload.pools import overload_pools
from drills.stage import Plan

DRILLS = {
    "kill-leader": Plan(processes.kill_leader, 50, 3),
    "kill-issuer": Plan(certificates.kill_issuer, 10, 0),
    "kill-maker": Plan(databases.kill_maker, 50, 0),
    "kill-follower": Plan(processes.kill_follower, 20, 2),
    "kill-all": Plan(processes.kill_all, 20, 2),
    "pause-leader": Plan(processes.pause_leader, 10, 1),
    "stall-loops": Plan(stalls.stall_loops, 20, 1, stalls.prepare),
    "hang-leader": Plan(stalls.hang_leader, 2, 0, stalls.prepare),
    "step-down": Plan(processes.step_down, 20, 3),
    "rolling-restart": Plan(processes.rolling_restart, 5, 1),
    "upgrade": Plan(upgrades.upgrade, 2, 1, upgrades.prepare_upgrade),
    "upgrade-stopped": Plan(upgrades.upgrade_stopped_nodes, 1, 1, upgrades.prepare_stopped),
    "upgrade-sites": Plan(upgrades.upgrade_sites, 1, 1, upgrades.prepare),
    "mixed-versions": Plan(upgrades.mixed_versions, 10, 0, upgrades.prepare),
    "change-members": Plan(members.change_members, 3, 1),
    "torn-log": Plan(disks.torn_log, 10, 1),
    "full-disk": Plan(disks.full_disk, 10, 2, disks.prepare_full_disk),
    "hang-disk": Plan(slow_disks.hang_disk, 6, 1, slow_disks.prepare),
    "slow-disk": Plan(slow_disks.slow_disk, 3, 1, slow_disks.prepare),
    "snapshot-restore": Plan(snapshots.snapshot_restore, 5, 1),
    "restore-elsewhere": Plan(moves.restore_elsewhere, 20, 0),
    "partition": Plan(partitions.partition, 5, 1, partitions.prepare),
    "distant-nodes": Plan(slow_links.distant_nodes, 5, 1, slow_links.prepare),
    "narrow-writes": Plan(slow_links.narrow_writes, 6, 3, slow_links.prepare),
    "lossy-writes": Plan(slow_links.lossy_writes, 9, 3, slow_links.prepare_loss),
    "narrow-snapshot": Plan(slow_links.narrow_snapshot, 2, 1, slow_links.prepare),
    "clock-jump": Plan(clocks.clock_jump, 3, 1, clocks.prepare),
    "crowd": Plan(clients.crowd, 10, 2),
    "overload": Plan(bursts.overload_loop, len(bursts.BURSTS), 0, bursts.prepare, rest=0),
    "overload-workers": Plan(bursts.overload_loop, len(bursts.BURSTS), 0, partial(bursts.prepare, workers=1), rest=0),
    "overload-pools": Plan(overload_pools, 2, 0, rest=0),
    "compare-and-set": Plan(clients.compare_and_set, 10, 2),
    "cut-off": Plan(partitions.cut_off, 5, 1),
    "switchover": Plan(sites.switchover, 5, 2),
    "disaster": Plan(sites.disaster, 3, 1),
}
