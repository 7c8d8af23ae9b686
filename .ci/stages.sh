# shellcheck shell=bash disable=SC2034,SC2154 # .ci/run includes this file, and shares variables with it
# The stages of .ci/run, and their lanes. Each stage is a function, and each lane is a string of stages.
# A release and the sweep share the long stages: `in_release` and `in_sweep` divide their commands, and the marker
# `sweep` their tests. A stage that is run by its name does both parts.

# Most stages leave a core idle for part of their time, so two run at once. With three, servers exceed their start
# timeouts on two cores. The drills come last, because they need a machine that is not saturated.
# See docs/design/structure.md#stages.
group_gate() {
  run_lanes "integration promises ui instructions site" "lint unit conformance interop"
  run_lanes failover demo
}

release_groups=(gate cluster integrations hosts overload)

group_cluster() { run_lanes "faults remaining" "robustness drills"; }
group_integrations() { run_lanes "extended compatibility pages costly" "programs tutorials"; }
group_hosts() { run_lanes package deploy; }
group_overload() { run_lanes overload; }

# The second lane has the stages that run one process at a time, or that mostly wait.
group_long() {
  run_lanes "faults compatibility pages costly extended package toolchains" "drills programs remaining deploy tutorials robustness"
  run_lanes overload
}

# --- The gate

stage_lint() { make lint lint-ui types imports spelling; }
stage_unit() { run_tests test; }

# One worker for each core: the other lane uses the time in which these tests wait.
# shellcheck disable=SC2016 # make expands it
stage_integration() { run_tests integration 'WORKERS=$(CORES)'; }

stage_conformance() { run_tests stage WORKERS=4; } # many scenarios wait for TTLs to expire
stage_interop() { run_tests stage; }
stage_promises() { make promises GATE=1; }
stage_ui() { run_browser_tests; }

stage_site() {
  make site
  run_browser_tests WORKERS=0
}

stage_instructions() {
  require_program valgrind
  make instructions
}

stage_failover() {
  make drill ARGS="--short kill-leader partition upgrade"
  make sim ARGS="--seeds 200"
  make robustness ARGS="--short --seed 1"
}

stage_demo() {
  make demo stop-demo
  make cluster stop-cluster
  make demo-takeover
  make demo-recovery
}

# --- The long stages

stage_costly() { stage_integration; }
stage_extended() { run_tests stage; }
stage_tutorials() { run_tests stage WORKERS=0; }
stage_remaining() { run_browser_tests WORKERS=3; } # these mostly wait for clusters

stage_compatibility() {
  require_program ip iproute2
  in_release make promises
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

stage_pages() {
  require_program mvn maven
  run_browser_tests
}

stage_deploy() {
  require_hosts
  run_tests stage WORKERS=0
}

stage_package() {
  require_hosts
  if [[ $scope == release ]]; then run_once run_tests full-packaged CORE_ONLY=1; fi
  in_sweep run_tests full-packaged
  run_browser_tests WORKERS=0
}

# Other Pythons and libraries, and the PKI linters and ACME clients, which take minutes to compile.
stage_toolchains() {
  in_sweep make full-newest
  in_sweep make full-pki
  is_postponed || run_tests full-acme
}

# The stage `failover` has the other short Raft drills.
stage_drills() {
  in_release make drill ARGS="--short --except kill-leader partition upgrade"
  in_release make drill ARGS="--storage postgresql --short kill-leader upgrade upgrade-stopped"
  in_release make drill ARGS="--storage mysql kill-leader --times 2"
  in_release make drill ARGS="--storage postgresql --rest grow-fast"
  in_release make sim KIND=transactions ARGS="--seeds 30"
  in_sweep make drill ARGS="--storage postgresql --short --except kill-leader upgrade upgrade-stopped"
  in_sweep make drill ARGS="--storage postgresql --rest --except grow-fast"
  in_sweep make drill ARGS=--rest
  in_sweep make sim ARGS="--seeds 3000"
  in_sweep make sim KIND=transactions ARGS="--seeds 300"
  in_sweep make sim KIND=rollbacks ARGS="--seeds 300"
}

stage_overload() {
  in_release make drill ARGS=overload
  in_release make drill ARGS=overload-workers
  in_sweep make drill ARGS="--storage postgresql overload"
  in_sweep make drill ARGS=overload-pools
}

# A release repeats one schedule, and the sweep draws new ones.
stage_robustness() {
  local storage
  for storage in raft postgresql; do in_release make robustness ARGS="--storage $storage --seed 1"; done
  for storage in raft postgresql mariadb; do in_sweep make robustness ARGS="--storage $storage"; done
  if [[ $scope == release ]]; then return; fi
  # No rerun: a planted bug must be found every time, and what a fuzzer has found is a bug.
  STRONGROOM_FUZZ_SECONDS=60 STRONGROOM_FUZZ_SEED=1 make stage WORKERS=0 ARGS="$(format_selection)"
}

# Usage: require_program PROGRAM [PACKAGE]
require_program() {
  if command -v "$1" >/dev/null; then return; fi
  # apt-get fails if the other lane is running it.
  flock "$work/apt.lock" apt-get update -qq
  DEBIAN_FRONTEND=noninteractive flock "$work/apt.lock" apt-get install -y -qq --no-install-recommends "${2:-$1}"
}

require_hosts() {
  require_program buildah
  require_program debootstrap
  require_program ip iproute2
  require_program systemd-nspawn systemd-container
}

run_browser_tests() {
  require_program chromium
  run_tests stage "$@"
}
