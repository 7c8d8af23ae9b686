# The long and large tests of single areas: `make full AREA=pki`. The Makefile includes this file.

ACME := .cache/acme-clients

.PHONY: full-approvals
full-approvals: $(READY) ## Unwrap approved requests concurrently on three nodes while the active node is killed
	@$(BIN)/pytest $(ARGS) -m slow tests/faults/test_approvals.py

.PHONY: full-audit
full-audit: $(READY) ## Kill nodes during audit rotations, run the real logrotate, and roll back to release 0.5.0
	@$(BIN)/pytest $(ARGS) -m slow -rs tests/node/audit/files

.PHONY: full-offboarding
full-offboarding: $(READY) ## Offboard people on three nodes with TLS and workers, and kill the active node during a revocation
	@$(BIN)/pytest $(ARGS) -m slow tests/faults/test_offboarding.py

.PHONY: full-corruption
full-corruption: $(READY) ## Corrupt a stopped node's files 200 times, flip bits in LMDB's pages, and roll back a release
	@$(BIN)/pytest -m "slow or not slow" -rs $(ARGS) tests/cluster/integrity \
	  tests/storage/backends/test_lmdb_verify.py

.PHONY: full-acme
full-acme: $(READY) ## Build certbot, lego, acme-client and instant-acme, and try them (needs Go, Node.js and Rust)
	@mkdir -p $(ACME)/node
	@cd tests/compat/acme_clients/lego && go build -o "$(CURDIR)/$(ACME)/lego" .
	@cargo build --quiet --release --manifest-path tests/compat/acme_clients/instant/Cargo.toml --target-dir $(ACME)/rust
	@cp $(ACME)/rust/release/instant $(ACME)/
	@cp tests/compat/acme_clients/node/* $(ACME)/node && cd $(ACME)/node && npm install --silent --no-package-lock
	@test -x $(ACME)/certbot/bin/certbot || { $(PYTHON) -m venv $(ACME)/certbot && $(ACME)/certbot/bin/pip install --quiet certbot; }
	@STRONGROOM_CERTBOT=$(ACME)/certbot/bin/certbot STRONGROOM_ACME_CLIENTS="$(CURDIR)/$(ACME)" \
	  $(BIN)/pytest -m slow -rs $(ARGS) tests/compat/test_acme_clients.py

.PHONY: full-agent
full-agent: $(READY) ## The agent through failovers, kills and a full disk, and side by side with OpenBao (three minutes)
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/node/agent/test_cluster.py tests/node/agent/test_crashes.py tests/compat/test_agent_openbao.py

.PHONY: full-archive
full-archive: $(READY) ## The log archive: killed leaders on Raft and PostgreSQL, long random histories, an emptied bucket, an upgrade (ten minutes)
	@$(BIN)/pytest -m "slow or interop" -rs $(ARGS) tests/node/backup/log_archive tests/node/backup/test_invariants.py tests/interop/test_backup_checks.py

.PHONY: full-azure
full-azure: $(READY) ## Test the Azure seal, auth method and engine on three nodes, through a failover
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/node/engines/azure/test_cluster.py

.PHONY: full-buckets
full-buckets: $(READY) ## Upload snapshots to SeaweedFS, Azurite and a fake GCS, also through a failover (needs npm)
	@$(BIN)/pytest -m interop -rs $(ARGS) tests/interop/test_object_stores.py tests/interop/test_snapshot_buckets.py

.PHONY: full-caches
full-caches: $(READY) ## Check that caches never change a response: a million comparisons (half an hour)
	@STRONGROOM_ANSWERS=1000000 $(BIN)/pytest --timeout 7200 -m "slow or not slow" $(ARGS) tests/node/core/test_cache_consistency.py

.PHONY: full-client
full-client: $(READY) ## Test the Python client on three nodes with TLS: failover, and a thousand watchers
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/client/test_cluster.py

.PHONY: full-database
full-database: $(READY) ## Run the database engine's tests at full scale: rotations, interruptions and kills (two hours)
	@STRONGROOM_ROUNDS=200 $(BIN)/pytest --timeout 7200 -k "alternating_users_keep or alternating_users_rotate" $(ARGS) tests/node/engines/database/test_static_roles.py
	@STRONGROOM_ROUNDS=17 $(BIN)/pytest --timeout 7200 -k interrupted_root_rotation $(ARGS) tests/node/engines/database/test_root.py
	@PYTHONPATH=tests $(BIN)/python -m drills kill-maker --times 500

.PHONY: full-deploy
full-deploy: $(READY) ## Test deploy/ on real clusters: rolling restarts behind load balancers, alerts and runbooks
	@$(BIN)/pytest -m "slow or not slow" -rs $(ARGS) tests/deploy

.PHONY: full-new-cluster
full-new-cluster: $(READY) ## Run "Deploy a cluster" as printed on three isolated hosts, and `new-cluster -local` (needs root, Chromium)
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/deploy/test_new_cluster.py

.PHONY: full-disaster
full-disaster: $(READY) ## Recover three nodes from S3 without one key or both, on Raft and PostgreSQL (needs micromamba)
	@$(BIN)/pytest -m "interop and slow" -rs $(ARGS) tests/interop/test_disaster.py

.PHONY: full-drill-command
full-drill-command: $(READY) ## Test `strongroom operator drill` on real clusters, on Raft, PostgreSQL and MariaDB
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/node/system/cluster/test_drill.py

.PHONY: full-robustness
full-robustness: $(READY) ## Check that `make robustness` finds three planted bugs
	@$(BIN)/pytest -m slow $(ARGS) tests/drills/robustness

.PHONY: full-events
full-events: $(READY) ## Test event subscriptions through failovers on each storage, and with Go clients and plugins
	@$(BIN)/pytest -m "slow or interop" -rs $(ARGS) tests/faults/test_events.py tests/interop/test_event_storages.py tests/interop/plugins/test_events.py

.PHONY: full-external-keys
full-external-keys: $(READY) ## Sign with SoftHSM in the workers of three nodes and of a secondary site, through a failover
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/interop/test_external_keys.py

.PHONY: full-faults
full-faults: $(READY) ## Test killed processes, full disks and corrupt journals
	@$(BIN)/pytest -n $(WORKERS) --dist worksteal -m "slow or not slow" -rs $(ARGS) tests/faults

.PHONY: full-image
full-image: $(READY) ## Build the image and run the pods of Vault's chart and injector in it: CHART=directory (needs root, buildah, debootstrap, helm)
	@STRONGROOM_CHART="$(abspath $(CHART))" $(BIN)/pytest -m slow -rP $(ARGS) tests/deploy/test_image.py tests/deploy/test_injector.py tests/deploy/test_helm_takeover.py \
	  tests/deploy/test_files.py::test_helm_values_advertise_and_join_the_pods_of_any_release

.PHONY: full-import
full-import: $(READY) ## Import 500 secrets from OpenBao, with three interruptions and concurrent writes
	@STRONGROOM_IMPORT_SECRETS=500 $(BIN)/pytest -rs -k three_importer_kills $(ARGS) tests/compat/test_import.py

.PHONY: full-install
full-install: $(READY) ## Install the wheel and the repository URL elsewhere, and run the README's commands
	@$(BIN)/pytest -n $(WORKERS) -m slow -rs $(ARGS) tests/packaging/test_install.py tests/packaging/test_client_package.py tests/packaging/test_plugins.py

.PHONY: full-laptop
full-laptop: $(READY) ## Run the tests of the CLI, client and agent as on macOS and Windows, and `run` through failovers
	@$(BIN)/pytest --timeout 900 -m slow -rs $(ARGS) tests/packaging/test_laptop.py tests/interop/test_run.py

.PHONY: full-run
full-run: $(READY) ## Restart servers behind npm, make and scripts with `run -watch`, under job control on a terminal
	@$(BIN)/pytest -m "slow or not slow" -rs $(ARGS) tests/node/cli/launcher/test_launchers.py

.PHONY: full-logins
full-logins: $(READY) ## Audit stanzas, inline authentication and OIDC polling on three nodes, with OpenBao's clients
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/node/audit/test_cluster.py tests/node/runtime tests/node/auth/jwt

.PHONY: full-namespaces
full-namespaces: $(READY) ## Replay every area inside a namespace, by header and by path (`conformance` replays a sample)
	@STRONGROOM_NAMESPACES_FULL=1 $(MAKE) conformance ARGS="-k in_a_namespace"

READERS := .cache/pki-readers

.PHONY: full-pki
full-pki: $(READY) ## Run the PKI tests at full scale, with zlint and pkilint (needs Go; several minutes)
	@mkdir -p $(READERS)
	@cd tests/compat/pki_lint && go build -o "$(CURDIR)/$(READERS)/lint" .
	@test -x $(READERS)/pkilint/bin/lint_crl || { $(PYTHON) -m venv $(READERS)/pkilint && $(READERS)/pkilint/bin/pip install --quiet pkilint; }
	@STRONGROOM_LINT="$(CURDIR)/$(READERS)/lint" STRONGROOM_PKILINT="$(CURDIR)/$(READERS)/pkilint/bin" STRONGROOM_CERTIFICATES=2000 \
	  $(BIN)/pytest -m slow -rs $(ARGS) tests/compat/test_pki_readers.py
	@STRONGROOM_CERTIFICATES=1000 STRONGROOM_QUESTIONS=10000 $(BIN)/pytest -m slow -rs $(ARGS) tests/compat/test_pki_cluster.py
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/compat/test_pki_peer.py
	@$(BIN)/pytest -m interop -rs $(ARGS) tests/interop/test_pki_external_keys.py

.PHONY: full-plugins
full-plugins: $(READY) ## Run plugins built with the Go SDK here and on Vault, and through failures (needs Go and micromamba)
	@$(BIN)/pytest -m interop -rs $(ARGS) tests/interop/plugins

# What depends on the interpreter's build: system calls, TLS, processes, the event loop; and one cluster of real nodes.
CORE_TESTS := tests/storage tests/cluster/raft/test_store.py tests/node/core/ceremonies tests/node/http/server/test_tls.py \
  tests/node/sdk/crypto/test_certificates.py tests/node/server/test_node.py tests/node/workers/test_pool.py \
  tests/node/server/diagnosis/test_key_exchange.py
CONDA_VENV := $(VENV)/python-3.14

.PHONY: full-python
full-python: $(READY) ## The core tests (or CORE_TESTS=...) and the demo on conda-forge's Python 3.14 (needs micromamba)
	@python=$$(PYTHONPATH=tests $(BIN)/python -c 'from support.servers.conda import *; print(find_program("python-3.14", "python"))'); \
	  $(MAKE) install VENV=$(CONDA_VENV) PYTHON="$$python"
	@$(CONDA_VENV)/bin/pytest -m "not slow" -rs $(ARGS) $(CORE_TESTS)
	@trap '$(MAKE) stop-demo' EXIT; $(CONDA_VENV)/bin/python demo/demo.py

# The environment is created again for each run. The second installation lifts the limits that only a test tool sets.
# Two tests and AWS's `pkcs7` signature need DSA, for as long as `cryptography` has it. Only tests use Authlib.
NEWEST := $(VENV)/newest
NEWEST_INSTALL := $(NEWEST)/bin/python -m pip install --quiet --root-user-action=ignore --no-compile
NEWEST_PYTEST := PYTHONWARNINGS=error::DeprecationWarning $(NEWEST)/bin/pytest -n $(WORKERS) --dist worksteal \
  -W "ignore:DSA is deprecated" -W ignore::authlib.deprecate.AuthlibDeprecationWarning

.PHONY: full-newest
full-newest: ## Test the newest allowed libraries on the newest Python, with deprecation warnings as errors (needs micromamba)
	@rm -rf $(NEWEST)
	@micromamba create --yes --quiet --root-prefix .cache/newest --prefix "$(abspath $(NEWEST))" --channel conda-forge python pip
	@$(NEWEST_INSTALL) --group dev
	@$(NEWEST_INSTALL) --upgrade --upgrade-strategy eager --editable '.[awskms,azure,backup,gcp,mongodb,pkcs11]'
	@$(NEWEST)/bin/python --version; $(NEWEST)/bin/python -m pip freeze --exclude-editable | xargs
	@$(NEWEST_PYTEST) --quick -m "not slow and not integration" $(ARGS) tests/storage tests/cluster tests/node tests/client
	@$(NEWEST_PYTEST) -m "not slow and integration" $(ARGS) $(CORE_TESTS) tests/compat/test_hvac.py

.PHONY: full-scim
full-scim: $(READY) ## Run scim2-tester on three nodes with TLS, and SCIM through an upgrade, a failover and on a secondary site
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/node/engines/identity/scim/test_cluster.py

.PHONY: full-seals
full-seals: $(READY) ## Test several seals and recovery unseal on three nodes: transit, SoftHSM, each storage and two sites
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/faults/test_several_seals.py

.PHONY: full-sync
full-sync: $(READY) ## Sync 200 changes of 50 secrets to three fake clouds, through an outage and a failover
	@STRONGROOM_SYNC_SECRETS=50 $(BIN)/pytest $(ARGS) tests/faults/test_sync.py

.PHONY: full-templates
full-templates: $(READY) ## Compare every template error with OpenBao's agent, in one run for each (a minute)
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/compat/test_agent_templates.py

.PHONY: full-site
full-site: $(READY) site ## Build the manual's site, and search it from a file and from a server (needs Chromium)
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/node/manual

.PHONY: full-tutorials
full-tutorials: $(READY) ## Run the commands of the README, the tutorials and the incident pages as printed
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/packaging/test_tutorials.py tests/packaging/test_task_pages.py

.PHONY: full-ui
full-ui: $(READY) ## The web UI with every engine, policy, change and colour scheme (needs Chromium)
	@STRONGROOM_UI_FULL=1 $(BIN)/pytest -m slow -rs $(ARGS) tests/ui

.PHONY: full-webhooks
full-webhooks: $(READY) ## Deliver 300 events through an outage and a failover, and promote a secondary with a queue
	@$(BIN)/pytest -m slow $(ARGS) tests/faults/test_webhooks.py

.PHONY: full-initialize
full-initialize: $(READY) ## Start clusters from `initialize` stanzas, with kills at each step, simulated and real (needs micromamba)
	@$(BIN)/pytest -m slow -rs $(ARGS) tests/sim/test_self_init.py tests/faults/test_self_init.py tests/compat/test_self_init_peer.py

.PHONY: full-tenant
full-tenant: $(READY) ## Count the work and memory of requests without a token, and in a tenant at all limits on policies
	@$(BIN)/pytest -m slow $(ARGS) tests/node/policy/test_full_tenant.py tests/node/test_anonymous_budget.py

.PHONY: full-addresses
full-addresses: $(READY) ## Restart whole clusters at new or swapped addresses, also beside a clone or a foreign cluster
	@$(BIN)/pytest -m "slow or not slow" $(ARGS) tests/node/ha/join/test_member_locator.py

.PHONY: full-auto-join
full-auto-join: $(READY) ## Form clusters through a real Kubernetes API server, with and without `initialize` (needs micromamba)
	@$(BIN)/pytest -m interop -rs $(ARGS) tests/interop/test_auto_join.py

.PHONY: full-takeover-legacy
full-takeover-legacy: $(READY) ## Take over a Vault 1.1.3 after its upgrade to 2.0.1, and try every credential on both servers
	@$(BIN)/pytest -m interop -rs $(ARGS) -k "upgraded] or upgraded-" tests/interop/takeover/legacy

.PHONY: full-handback
full-handback: $(READY) ## Hand back to Vault and OpenBao, also after a takeover, and compare reads, logins and Terraform's plan
	@$(BIN)/pytest -m interop -rs $(ARGS) tests/interop/handback tests/interop/terraform/test_takeover.py -k "handback"

.PHONY: full-catch-up
full-catch-up: $(READY) ## Compare catch-ups with takeovers, kill the leader in one, and cut over from Vault behind HAProxy
	@$(BIN)/pytest -m "slow or interop" -rs $(ARGS) tests/node/takeover/catch_up tests/interop/takeover/cutover/test_catch_up.py

.PHONY: full-replicas
full-replicas: $(READY) ## Repair corrupt stores with workers, PostgreSQL and MariaDB, and compare upgraded clusters
	@$(BIN)/pytest -m "slow or not slow" -rs $(ARGS) tests/node/ha/test_replica_checks.py tests/cluster/replicas tests/node/ha/test_upgrade.py
