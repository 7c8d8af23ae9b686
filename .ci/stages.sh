# shellcheck shell=bash disable=SC2034,SC2154 # .ci/run includes this file, and shares variables with it
# The stages of .ci/run, and their lanes. Each stage is a function, and each lane is a string of stages.
# A release and the sweep share the long stages: `in_release` and `in_sweep` divide their commands, and
# tests/support/pytest_plugins/scopes.py divides their tests. A stage that is run by its name does both parts.

# Most stages leave a core idle for part of their time, so two run at once. With three, servers exceed their start
# timeouts on two cores. The drills come last, because they need a machine that is not saturated.
# See docs/design/structure.md#stages.
group_gate() {
  run_lanes "integration promises ui instructions site" "lint unit conformance interop"
  run_lanes failover "demo seed"
}

release_groups=(gate cluster integrations hosts overload)

group_cluster() { run_lanes "faults remaining" "robustness drills other_drills sim"; }

group_integrations() {
  run_lanes "extended replays terraform differences takeover plugins pages jobs" "programs tutorials disaster all_promises costly"
}

group_hosts() { run_lanes "package deploy" "install new_cluster packaged"; }

group_overload() { run_lanes overload; }

# The second lane has the stages that run one process at a time, or that mostly wait.
group_long() {
  run_lanes \
    "faults replays terraform differences pages jobs install packaged new_cluster costly extended takeover plugins newest reference" \
    "drills other_drills sim programs remaining deploy package tutorials disaster all_promises fuzz acme pki python robustness"
  run_lanes overload
}

stage_lint() {
  make lint lint-ui types imports spelling
}

stage_unit() {
  run_tests test
}

# One worker for each core: the other lane uses the time in which these tests wait.
# shellcheck disable=SC2016 # make expands it
stage_integration() { run_tests integration 'WORKERS=$(CORES)'; }
stage_costly() { stage_integration; }

stage_interop() { run_tests stage; }
stage_extended() { run_tests stage; }
stage_install() { run_tests stage; }
stage_differences() { run_tests stage; }
stage_takeover() { run_tests stage; }
stage_plugins() { run_tests stage; }
stage_reference() { run_tests stage; }

stage_terraform() {
  require_program ip iproute2
  run_tests stage
}

stage_programs() {
  require_program ip iproute2
  run_tests stage WORKERS=0
}

stage_faults() {
  require_program ip iproute2
  require_program iptables
  run_tests stage
}

# Many scenarios wait for TTLs to expire.
stage_conformance() { run_tests stage WORKERS=4; }
stage_replays() { run_tests stage WORKERS=4; }

stage_tutorials() { run_tests stage WORKERS=0; }
stage_disaster() { run_tests stage WORKERS=0; }
stage_remaining() { run_browser_tests WORKERS=3; } # these mostly wait for clusters

stage_ui() { run_browser_tests; }
stage_pages() { run_browser_tests; }
stage_jobs() {
  require_program mvn maven
  run_browser_tests
}

stage_new_cluster() {
  require_hosts
  run_browser_tests WORKERS=0
}

stage_deploy() {
  require_program buildah
  require_hosts
  run_tests stage WORKERS=0
}

stage_package() { stage_deploy; }

stage_site() {
  make site
  run_browser_tests WORKERS=0
}

stage_promises() {
  make promises GATE=1
}

stage_all_promises() {
  in_release make promises
}

stage_acme() {
  run_tests full-acme
}

stage_pki() {
  in_sweep make full-pki
}

stage_fuzz() {
  STRONGROOM_FUZZ_SECONDS=60 STRONGROOM_FUZZ_SEED=1 make stage ARGS="$(format_selection)"
}

stage_python() {
  in_sweep run_tests full-python
}

stage_packaged() {
  if [[ $scope == release ]]; then run_tests full-packaged CORE_ONLY=1; fi
  in_sweep run_tests full-packaged
}

stage_newest() {
  in_sweep make full-newest
}

stage_failover() {
  make drill ARGS="--short kill-leader partition upgrade"
  make sim ARGS="--seeds 200"
}

# The stage `failover` has the other short Raft drills.
stage_drills() {
  in_release make drill ARGS="--short --except kill-leader partition upgrade upgrade-previous rollback"
  in_release make drill ARGS="--storage postgresql --short kill-leader rollback-latest"
  in_release make drill ARGS="--storage mysql kill-leader --times 2"
  in_sweep make drill ARGS="--short upgrade-previous rollback"
  in_sweep make drill ARGS="--storage postgresql --short --except kill-leader rollback-latest"
}

stage_other_drills() {
  in_release make drill ARGS="--storage postgresql --rest grow-fast"
  in_sweep make drill ARGS="--storage postgresql --rest --except grow-fast"
  in_sweep make drill ARGS=--rest
}

stage_overload() {
  in_release make drill ARGS=overload
  in_sweep make drill ARGS="overload-workers overload-pools"
}

stage_seed() {
  make robustness ARGS="--short --seed 1"
}

stage_robustness() {
  in_release make robustness ARGS="${scope:+--seed $seed}"
  in_release make robustness ARGS="--storage postgresql${scope:+ --seed $seed}"
  in_sweep make robustness ARGS="--storage mariadb"
  if [[ $scope == release ]]; then return; fi
  make stage WORKERS=0 ARGS="$(format_selection)" # no rerun: a planted bug must be found every time
}

stage_demo() {
  make demo stop-demo
  make cluster stop-cluster
  make demo-takeover
  make demo-recovery
}

stage_instructions() {
  require_program valgrind
  make instructions
}

stage_sim() {
  in_release make sim KIND=transactions ARGS="--seeds 30"
  in_sweep make sim ARGS="--seeds 3000"
  in_sweep make sim KIND=transactions ARGS="--seeds 300"
  in_sweep make sim KIND=rollbacks ARGS="--seeds 300"
}

# Usage: require_program PROGRAM [PACKAGE]
require_program() {
  if command -v "$1" >/dev/null; then return; fi
  # apt-get fails if the other lane is running it.
  flock "$work/apt.lock" apt-get update -qq
  DEBIAN_FRONTEND=noninteractive flock "$work/apt.lock" apt-get install -y -qq --no-install-recommends "${2:-$1}"
}

require_hosts() {
  require_program debootstrap
  require_program ip iproute2
  require_program systemd-nspawn systemd-container
}

run_browser_tests() {
  require_program chromium
  run_tests stage "$@"
}
