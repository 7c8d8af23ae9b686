# Everything that a developer or CI runs. `make help` prints the comments that follow two hash signs.
# Each target sets up what it needs. The only prerequisites are Python 3.11, make and a C compiler.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# The first Python that is recent enough and has venv. The system's comes first: distributions build it with profile-guided
# optimization, and without that a node needs a sixth more CPU time.
PYTHON ?= $(shell for one in /usr/bin/python3.11 /usr/bin/python3 python3.11 python3; do \
  $$one -c 'import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && command -v $$one && break; done)
VENV := .venv
BIN := $(VENV)/bin
RUNS := $(VENV)/.runs
READY := $(VENV)/.ready
SHARED ?= ../shared
TESTS ?= tests
ARGS ?=
CHART ?=
W ?=
DRILL_TESTS ?=
AGENT_TESTS ?=
CONFORMANCE_TESTS ?=

export PIP_DISABLE_PIP_VERSION_CHECK := 1

# If this were set, every test server would recompile the modules that changed since the installation.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help
help: ## Show this list
	@awk 'BEGIN {FS = ":.*## "} /^##@ / {printf "\n%s\n", substr($$0, 5)} /^[a-z-]+:.*## / {printf "  make %-20s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Environment

# Three hashed sets are installed in order: the build tools (so that nothing is built in isolation with unpinned tools), the
# runtime and demo dependencies, and the development tools. The stamp files repeat this only when a lock file or
# pyproject.toml changes. Bytecode is compiled here, because some machines do not cache it.
INSTALL := $(BIN)/python -m pip install --require-hashes --no-build-isolation -r
SHOW := awk '/^Collecting/ {printf " %s", $$2; fflush()} /^Installing/ {printf "\n  installing"; fflush()} END {print ""}'

$(RUNS): requirements/build.lock requirements/run.lock pyproject.toml
	@test -n "$(PYTHON)" || { echo "Python 3.11 or newer is needed (set PYTHON=/path/to/python)" >&2; exit 1; }
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' \
	  || { echo "$(PYTHON) is older than Python 3.11 (set PYTHON=/path/to/python)" >&2; exit 1; }
	@echo "Preparing $(VENV) from the locked requirements (once); this lists each package"
	@test -x $(BIN)/python || $(PYTHON) -m venv $(VENV)
	@printf '  to build:'; $(INSTALL) requirements/build.lock | $(SHOW)
	@printf '  to run:'; $(INSTALL) requirements/run.lock | $(SHOW)
	@$(BIN)/python -m pip install --quiet --no-deps --no-build-isolation --editable .
	@$(BIN)/python -m compileall -q storage cluster node client
	@touch $(RUNS)

$(READY): $(RUNS) requirements/dev.lock
	@printf '  to develop:'; $(INSTALL) requirements/dev.lock | $(SHOW)
	@touch $(READY)

.PHONY: install
install: $(READY) ## Create the environment in .venv (other targets do this when needed)

.PHONY: lock
lock: $(READY) ## Regenerate uv.lock and requirements/ from pyproject.toml
	@test -x .cache/uv/bin/uv || { $(PYTHON) -m venv .cache/uv && .cache/uv/bin/pip install --quiet 'uv>=0.13.8'; }
	.cache/uv/bin/uv lock --quiet $(ARGS)
	.cache/uv/bin/uv export --quiet --frozen --only-group build $(EXPORT) --output-file requirements/build.lock
	.cache/uv/bin/uv export --quiet --frozen --no-default-groups --group demo $(EXPORT) --output-file requirements/run.lock
	.cache/uv/bin/uv export --quiet --frozen --no-default-groups --extra awskms --extra azure --extra gcp $(EXPORT) --output-file requirements/image.lock
	.cache/uv/bin/uv export --quiet --frozen --all-groups $(EXPORT) --output-file requirements/dev.lock

EXPORT := --format requirements-txt --no-emit-project --no-header --no-annotate

##@ Running

.PHONY: demo
demo: $(RUNS) ## Start three nodes, write and read, and kill the leader under load; leaves them running
	@$(BIN)/python demo/demo.py $(ARGS)

.PHONY: demo-postgresql
demo-postgresql: $(RUNS) ## Run the demo on PostgreSQL storage, if PostgreSQL is installed
	@$(BIN)/python demo/demo.py --postgresql $(ARGS)

.PHONY: stop-demo
stop-demo: ## Stop the demo's servers
	@if test -x $(BIN)/python; then $(BIN)/python demo/demo.py --stop; else echo "no demo server is running"; fi

.PHONY: cluster
cluster: $(RUNS) ## Start three auto-unsealing nodes behind a load balancer (ARGS=--fresh)
	@$(BIN)/python demo/cluster.py $(ARGS)

.PHONY: stop-cluster
stop-cluster: ## Stop the nodes of `make cluster`, and keep their data
	@if test -x $(BIN)/python; then $(BIN)/python demo/cluster.py --stop; else echo "no cluster is running"; fi

.PHONY: dev
dev: $(RUNS) ## Start an in-memory dev server on 127.0.0.1:8200, with the root token "root"
	@exec $(BIN)/strongroom server -dev -dev-root-token-id=root -dev-listen-address=127.0.0.1:8200 $(ARGS)

##@ Tests

.PHONY: quick
quick: $(READY) ## Run the in-process tests (about two minutes on two cores)
	@$(BIN)/pytest -n 2 --dist worksteal --quick -m "not slow and not integration" $(ARGS) \
	  tests/storage tests/cluster tests/node tests/client

.PHONY: test
test: $(READY) ## Run the unit, property and integration tests (about thirteen minutes on two cores)
	@$(BIN)/pytest -n 2 --dist worksteal -m "not slow" -rs $(ARGS) $(TESTS)

# What depends on the interpreter's build: system calls, TLS, processes, the event loop; and one cluster of real nodes.
CORE_TESTS := tests/storage tests/cluster/raft/test_store.py tests/node/core/ceremonies tests/node/http/server/test_tls.py \
  tests/node/sdk/crypto/test_certificates.py tests/node/server/test_node.py tests/node/workers/test_pool.py
CONDA_VENV := $(VENV)/python-3.14

.PHONY: test-conda
test-conda: $(READY) ## The core tests (or CORE_TESTS=...) and the demo on conda-forge's Python 3.14 (needs micromamba)
	@python=$$(PYTHONPATH=tests $(BIN)/python -c 'from support.servers.conda import *; print(find_program("python-3.14", "python"))'); \
	  $(MAKE) install VENV=$(CONDA_VENV) PYTHON="$$python"
	@$(CONDA_VENV)/bin/pytest -m "not slow" -rs $(ARGS) $(CORE_TESTS)
	@trap '$(MAKE) stop-demo' EXIT; $(CONDA_VENV)/bin/python demo/demo.py

##@ Compatibility and installation

.PHONY: try-install
try-install: $(READY) ## Install the wheel and the repository URL elsewhere, and run the README's commands
	@$(BIN)/pytest -n 2 -m slow -rs $(ARGS) tests/packaging/test_install.py tests/packaging/test_client_package.py tests/packaging/test_plugins.py

.PHONY: tutorials
tutorials: $(READY) ## Run the commands of the README and of each tutorial as printed
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/packaging/test_tutorials.py

# Many scenarios wait for TTLs to expire, so they run on more workers than there are cores.
.PHONY: conformance
conformance: $(READY) ## Replay the recorded responses (needs ../shared/conformance, or SHARED=directory)
	@STRONGROOM_SHARED="$(SHARED)" $(BIN)/pytest -n 4 --dist worksteal -m "slow or not slow" -rs -k "$(CONFORMANCE_TESTS)" $(ARGS) tests/compat/test_conformance.py

.PHONY: conformance-namespaces
conformance-namespaces: $(READY) ## Replay every area inside a namespace, by header and by path (`conformance` replays a sample)
	@STRONGROOM_NAMESPACES_FULL=1 $(MAKE) conformance CONFORMANCE_TESTS=in_a_namespace

.PHONY: interop
interop: $(READY) ## Test against real programs from conda-forge: Terraform, Vault, Kubernetes, databases (needs micromamba)
	@$(BIN)/pytest -n 2 --dist worksteal -m interop -rs $(ARGS) tests/interop

# At most six minutes on two idle cores.
INTEROP_CI := $(addprefix tests/interop/,terraform test_openapi.py test_pki_contents.py test_vault_pki.py test_vault_init.py \
  test_agent.py test_agent_templates.py test_proxy.py test_client.py test_namespaces.py \
  test_kubernetes.py test_kubernetes_engine.py test_consul.py test_consul_engine.py test_seal_pkcs11.py \
  test_database_redis.py test_database_mysql.py test_database_pgbouncer.py test_libpq.py)

.PHONY: interop-ci
interop-ci: $(READY) ## The part of `make interop` that CI runs
	@$(BIN)/pytest -n 2 --dist worksteal -m "interop and not reference and not slow" -rs $(ARGS) $(INTEROP_CI)

ACME := .cache/acme-clients

.PHONY: acme-clients
acme-clients: $(READY) ## Build certbot, lego, acme-client and instant-acme, and try them (needs Go, Node.js and Rust)
	@mkdir -p $(ACME)/node
	@cd tests/compat/acme_clients/lego && go build -o "$(CURDIR)/$(ACME)/lego" .
	@cargo build --quiet --release --manifest-path tests/compat/acme_clients/instant/Cargo.toml --target-dir $(ACME)/rust
	@cp $(ACME)/rust/release/instant $(ACME)/
	@cp tests/compat/acme_clients/node/* $(ACME)/node && cd $(ACME)/node && npm install --silent --no-package-lock
	@test -x $(ACME)/certbot/bin/certbot || { $(PYTHON) -m venv $(ACME)/certbot && $(ACME)/certbot/bin/pip install --quiet certbot; }
	@STRONGROOM_CERTBOT=$(ACME)/certbot/bin/certbot STRONGROOM_ACME_CLIENTS="$(CURDIR)/$(ACME)" \
	  $(BIN)/pytest -m slow -rs $(ARGS) tests/compat/test_acme_clients.py

READERS := .cache/pki-readers

.PHONY: agent-full
agent-full: $(READY) ## The agent through failovers, kills and a full disk, and side by side with OpenBao (three minutes)
	@$(BIN)/pytest -m slow -rs -k "$(AGENT_TESTS)" $(ARGS) tests/node/agent/test_cluster.py tests/node/agent/test_crashes.py tests/compat/test_agent_openbao.py

.PHONY: pki-full
pki-full: $(READY) ## Run the PKI tests at full scale, with zlint and pkilint (needs Go; several minutes)
	@mkdir -p $(READERS)
	@cd tests/compat/pki_lint && go build -o "$(CURDIR)/$(READERS)/lint" .
	@test -x $(READERS)/pkilint/bin/lint_crl || { $(PYTHON) -m venv $(READERS)/pkilint && $(READERS)/pkilint/bin/pip install --quiet pkilint; }
	@STRONGROOM_LINT="$(CURDIR)/$(READERS)/lint" STRONGROOM_PKILINT="$(CURDIR)/$(READERS)/pkilint/bin" STRONGROOM_CERTIFICATES=2000 \
	  $(BIN)/pytest -m slow -rs $(ARGS) tests/compat/test_pki_readers.py
	@STRONGROOM_CERTIFICATES=1000 STRONGROOM_QUESTIONS=10000 $(BIN)/pytest -m slow -rs $(ARGS) tests/compat/test_pki_cluster.py
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/compat/test_pki_peer.py

.PHONY: templates-full
templates-full: $(READY) ## Compare every template error with OpenBao's agent, in one run for each (a minute)
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/compat/test_agent_templates.py

.PHONY: database-full
database-full: $(READY) ## Run the database engine's tests at full scale: rotations, interruptions and kills (two hours)
	@STRONGROOM_ROUNDS=200 $(BIN)/pytest --timeout 7200 -k take_turns $(ARGS) tests/node/engines/database/test_static_roles.py
	@STRONGROOM_ROUNDS=17 $(BIN)/pytest --timeout 7200 -k cut_off $(ARGS) tests/node/engines/database/test_root.py
	@PYTHONPATH=tests $(BIN)/python -m drills kill-maker --times 500

.PHONY: ui
ui: $(READY) ## Test the web UI in a browser (needs Chromium)
	@$(BIN)/pytest -n 2 -m slow -rs $(ARGS) tests/ui

.PHONY: ui-full
ui-full: $(READY) ## The same with every engine, policy, change and colour scheme
	@STRONGROOM_UI_FULL=1 $(BIN)/pytest -m slow -rs $(ARGS) tests/ui

.PHONY: promises
promises: $(READY) ## Check the interfaces and stored data of earlier releases (needs ../shared/promises, or SHARED=directory)
	@$(BIN)/python tests/compat/promises.py "$(SHARED)/promises"

##@ Faults and simulations

.PHONY: faults
faults: $(READY) ## Test killed processes, full disks and corrupt journals
	@$(BIN)/pytest -n 2 --dist worksteal -m "slow or not slow" -rs $(ARGS) tests/faults

.PHONY: drill
drill: $(READY) ## Failover drills with figures: ARGS="kill-leader partition --times 5", or ARGS=--short
	@PYTHONPATH=tests $(BIN)/python -m drills $(ARGS)

.PHONY: drill-command
drill-command: $(READY) ## Test `strongroom operator drill` on real clusters, on Raft, PostgreSQL and MariaDB
	@$(BIN)/pytest -m slow -rs -k "$(DRILL_TESTS)" $(ARGS) tests/node/system/cluster/test_drill.py

.PHONY: sync-full
sync-full: $(READY) ## Sync 200 changes of 50 secrets to three fake clouds, through an outage and a failover
	@STRONGROOM_SYNC_SECRETS=50 $(BIN)/pytest $(ARGS) tests/faults/test_sync.py

.PHONY: import-full
import-full: $(READY) ## Import 500 secrets from OpenBao, with three interruptions and concurrent writes
	@STRONGROOM_IMPORT_SECRETS=500 $(BIN)/pytest -rs -k three_kills $(ARGS) tests/compat/test_import.py

.PHONY: client-cluster
client-cluster: $(READY) ## Test the Python client on three nodes with TLS: failover, and a thousand watchers
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/client/test_cluster.py

.PHONY: azure-cluster
azure-cluster: $(READY) ## Test the Azure seal, auth method and engine on three nodes, through a failover
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/node/engines/azure/test_cluster.py

.PHONY: deploy-check
deploy-check: $(READY) ## Test deploy/ on real clusters: rolling restarts behind load balancers, alerts and runbooks
	@$(BIN)/pytest -m "slow or not slow" -rs $(ARGS) tests/deploy

.PHONY: image-check
image-check: $(READY) ## Build the image and run the pods of Vault's chart and injector in it: CHART=directory (needs root, buildah, debootstrap, helm)
	@STRONGROOM_CHART="$(abspath $(CHART))" $(BIN)/pytest -m slow -rP $(ARGS) tests/deploy/test_image.py tests/deploy/test_injector.py

.PHONY: sim
sim: $(READY) ## Simulate a Raft cluster with seeded schedules: ARGS="--seeds 20000 --start 0"
	@PYTHONPATH=tests $(BIN)/python -m sim --seeds 2000 --jobs 2 $(ARGS)

.PHONY: sim-links
sim-links: $(READY) ## Simulate clusters of 3 to 9 nodes over links of 1 to 100 ms, for docs/size.md
	@PYTHONPATH=tests $(BIN)/python -m sim.links --seconds 10 $(ARGS)

.PHONY: sim-credentials
sim-credentials: $(READY) ## Kill and pause nodes while they create credentials: ARGS="--seeds 3000 --start 0"
	@PYTHONPATH=tests $(BIN)/python -m sim.credentials $(ARGS)

.PHONY: sim-sites
sim-sites: $(READY) ## Simulate two replicating sites with crashes and partitions: ARGS="--seeds 200 --start 0"
	@PYTHONPATH=tests $(BIN)/python -m sim.sites $(ARGS)

.PHONY: sim-database
sim-database: $(READY) ## Simulate days of credentials in a real PostgreSQL and a fake AWS: ARGS="--seeds 10 --steps 5000"
	@PYTHONPATH=tests $(BIN)/python -m sim.database_day $(ARGS)

.PHONY: answers
answers: $(READY) ## Check that caches never change a response: a million comparisons (half an hour)
	@STRONGROOM_ANSWERS=1000000 $(BIN)/pytest --timeout 7200 -m "slow or not slow" $(ARGS) tests/node/core/test_cache_consistency.py

.PHONY: fuzz
fuzz: $(READY) ## Run the fuzzers, and Schemathesis against our OpenAPI document
	@$(BIN)/pytest -n 2 --dist worksteal -m "slow or not slow" -rs $(ARGS) tests/compat/test_schemathesis.py tests/fuzz

##@ Benchmarks

BENCH := PYTHONPATH=tests $(BIN)/python -m benchmarks

# Runs each benchmark of a list, even after one has missed a target, and fails at the end.
run_benchmarks = failed=; for name in $(1); do $(BENCH) $$name || failed="$$failed [$$name]"; done; \
  test -z "$$failed" || { echo "failed, or missed a target:$$failed"; exit 1; }
FEATURE_BENCHMARKS := stalls move verify import usage sync namespaces storages replication

.PHONY: bench
bench: $(READY) ## Compare with OpenBao and Vault, and one process with two (about six minutes; needs micromamba)
	@$(BENCH) compare $(ARGS)
	@test -n "$(ARGS)" || $(BENCH) workers

.PHONY: bench-features
bench-features: $(READY) ## Run the benchmarks of single features, or only some: B="move verify"
	@$(call run_benchmarks,$(or $(B),$(FEATURE_BENCHMARKS)))

.PHONY: bench-full
bench-full: $(READY) ## Run every benchmark, with a million records of each kind (over an hour)
	@$(call run_benchmarks,micro "compare --plan full" workers storm failover scale "compare --plan certificates" \
	  authority databases agent templates client ui search replication-cost $(FEATURE_BENCHMARKS))

.PHONY: bench-check
bench-check: $(READY) ## Fail if a request costs much more than in the committed result
	@$(BENCH) check

.PHONY: bench-diff
bench-diff: $(READY) ## Compare two results: ARGS="OLD.json NEW.json"; by default the latest two
	@$(BENCH) diff $(ARGS)

.PHONY: bench-report
bench-report: $(READY) ## Generate docs/performance.md and run/performance.html from the current results
	@$(BENCH) report

.PHONY: profile
profile: $(READY) ## Flame graph and cost of each step: W="kv-read encrypt"
	@$(BENCH) profile $(W) $(ARGS)

.PHONY: instructions
instructions: $(READY) ## Count the instructions per request and check their budget: W="kv-read encrypt+audit" (needs valgrind)
	@$(BENCH) instructions $(W) $(ARGS)

.PHONY: soak
soak: $(READY) ## Check for growth under a long mixed load: ARGS="--minutes 30"
	@$(BENCH) soak $(ARGS)

##@ Checks

.PHONY: check
check: lint types imports spelling tidy ## Format, lint, types, import rules, spelling, tidy test

.PHONY: fmt
fmt: $(READY) ## Format the code and fix what can be fixed
	@$(BIN)/ruff format .
	@$(BIN)/ruff check --fix --quiet .

.PHONY: docs
docs: $(READY) ## Generate the CLI and configuration references in docs/reference
	@$(BIN)/python docs/generate.py

.PHONY: screenshot
screenshot: $(READY) ## Take the screenshot of the web UI, docs/web-ui.png (needs Chromium)
	@PYTHONPATH=tests $(BIN)/python docs/screenshot.py

.PHONY: lint
lint: $(READY) ## Format and lint rules, without changing anything
	@$(BIN)/ruff format --check .
	@$(BIN)/ruff check .

.PHONY: types
types: $(READY) ## Run mypy --strict on the source
	@$(BIN)/mypy

.PHONY: imports
imports: $(READY) ## The layer contracts of .importlinter
	@$(BIN)/lint-imports --cache-dir .cache/imports

.PHONY: spelling
spelling: $(READY) ## codespell over code and documents
	@$(BIN)/codespell

.PHONY: tidy
tidy: $(READY) ## Check sizes, vocabulary, links and the wheel's content
	@$(BIN)/pytest -m "not slow" tests/packaging

.PHONY: ci
ci: ## Run everything that CI runs
	@.ci/run

.PHONY: clean
clean: stop-demo stop-cluster ## Remove the environment, caches and run files
	@rm -rf $(VENV) .cache .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache build dist run
	@find . -name __pycache__ -type d -prune -exec rm -rf {} +
