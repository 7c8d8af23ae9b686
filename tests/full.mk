# Tests at full scale, or with programs that must be built first: `make full AREA=pki`. The Makefile includes this file.

ACME := .cache/acme-clients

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

.PHONY: full-caches
full-caches: $(READY) ## Check that caches never change a response: a million comparisons (half an hour)
	@STRONGROOM_ANSWERS=1000000 $(BIN)/pytest --timeout 7200 -m "slow or not slow" $(ARGS) tests/node/core/test_cache_consistency.py

.PHONY: full-database
full-database: $(READY) ## Run the database engine's tests at full scale: rotations, interruptions and kills (two hours)
	@STRONGROOM_ROUNDS=200 $(BIN)/pytest --timeout 7200 -k "alternating_users_keep or alternating_users_rotate" $(ARGS) tests/node/engines/database/test_static_roles.py
	@STRONGROOM_ROUNDS=17 $(BIN)/pytest --timeout 7200 -k interrupted_root_rotation $(ARGS) tests/node/engines/database/test_root.py
	@PYTHONPATH=tests $(BIN)/python -m drills kill-maker --times 500

.PHONY: full-image
full-image: $(READY) ## Build the image and run the pods of Vault's chart and injector in it: CHART=directory (needs root, buildah, debootstrap)
	@STRONGROOM_CHART="$(abspath $(CHART))" $(BIN)/pytest -m slow -rP $(ARGS) tests/deploy/test_image.py tests/deploy/test_injector.py tests/deploy/orchestrators/test_helm_takeover.py \
	  tests/deploy/orchestrators/test_helm.py tests/deploy/test_files.py::test_helm_values_advertise_and_join_the_pods_of_any_release

.PHONY: full-import
full-import: $(READY) ## Import 500 secrets from OpenBao, with three interruptions and concurrent writes
	@STRONGROOM_IMPORT_SECRETS=500 $(BIN)/pytest -rs -k three_importer_kills $(ARGS) tests/compat/test_import.py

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

# What depends on the interpreter's build: system calls, TLS, processes, the event loop; and one cluster of real nodes.
CORE_TESTS := tests/storage tests/cluster/raft/test_store.py tests/node/core/ceremonies tests/node/http/server/test_tls.py \
  tests/node/sdk/crypto/test_certificates.py tests/node/server/test_node.py tests/node/workers/test_pool.py \
  tests/node/server/diagnosis/test_key_exchange.py

# The packaged interpreter and libraries, with the test tools added. The core tests run on Strongroom's packaged bytecode.
# `make test` runs on the checkout, because some of its tests read the source tree.
PACKAGED := $(VENV)/packaged
UNPACK := tar -xzf $(PACKAGED)/package.tar.gz -C $(PACKAGED) --strip-components=1

.PHONY: full-packaged
full-packaged: $(READY) ## Run `make test`, or with CORE_ONLY=1 the core tests, on the Python and the libraries of `make package` (needs micromamba)
	@rm -rf $(PACKAGED) && mkdir $(PACKAGED)
	@tarball=$$(PYTHONPATH=tests $(BIN)/python -c 'from support.servers.package import *; print(build_package("tarball"))' | tail -1); \
	  ln -s "$$tarball" $(PACKAGED)/package.tar.gz
	@$(UNPACK)
	@ln -s python3 $(PACKAGED)/bin/python
	@PIP_ROOT_USER_ACTION=ignore PATH="$(abspath $(PACKAGED))/bin:$$PATH" $(MAKE) install VENV=$(PACKAGED)
ifdef CORE_ONLY
	@$(UNPACK) --wildcards '*/site-packages/strongroom_*'
	@$(PACKAGED)/bin/python -c 'import strongroom_node; assert not strongroom_node.__doc__, "the bytecode is not stripped"'
	@$(PACKAGED)/bin/pytest -m "not slow" -rs $(ARGS) $(CORE_TESTS)
else
	@$(MAKE) test VENV=$(PACKAGED)
endif

# The environment is created again for each run. The second installation lifts the limits that only a test tool sets,
# and the third our own upper bounds.
NEWEST := $(VENV)/newest
NEWEST_INSTALL := $(NEWEST)/bin/python -m pip install --quiet --root-user-action=ignore --no-compile
NEWEST_PYTEST := PYTHONWARNINGS=error::DeprecationWarning $(NEWEST)/bin/pytest -n $(WORKERS) --dist worksteal

.PHONY: full-newest
full-newest: ## Test the newest libraries on the newest Python, with deprecation warnings as errors (needs micromamba)
	@rm -rf $(NEWEST)
	@micromamba create --yes --quiet --root-prefix .cache/newest --prefix "$(abspath $(NEWEST))" --channel conda-forge python pip
	@$(NEWEST_INSTALL) --group dev
	@$(NEWEST_INSTALL) --upgrade --upgrade-strategy eager --editable '.[awskms,azure,backup,gcp,mongodb,pkcs11]'
	@$(NEWEST_INSTALL) --upgrade --no-warn-conflicts $$(sed -n 's/^ *"\([a-z0-9-]*\)>=[0-9.]*,<.*/\1/p' pyproject.toml)
	@$(NEWEST)/bin/python --version; $(NEWEST)/bin/python -m pip freeze --exclude-editable | xargs
	@$(NEWEST_PYTEST) --quick -m "not slow and not integration" $(ARGS) tests/storage tests/cluster tests/node tests/client
	@$(NEWEST_PYTEST) -m "not slow and integration" $(ARGS) $(CORE_TESTS) tests/compat/test_hvac.py

.PHONY: full-sync
full-sync: $(READY) ## Sync 200 changes of 50 secrets to three fake clouds, through an outage and a failover
	@STRONGROOM_SYNC_SECRETS=50 $(BIN)/pytest $(ARGS) tests/faults/test_sync.py

.PHONY: full-ui
full-ui: $(READY) ## The web UI with every engine, policy, change and colour scheme (needs Chromium)
	@STRONGROOM_UI_FULL=1 $(BIN)/pytest -m slow -rs $(ARGS) tests/ui
