# The test suites beyond `make test`. The Makefile in the root includes this file.

# Builds a variant of the programs into the folder $1. It shares the compiled dependencies, and leaves debug/orc alone.
# Without ORC_BIN, `chaos` tests the `orc` in its own folder.
VARIANT = CARGO_BUILD_BUILD_DIR=$(abspath $(TARGET_DIR)) CARGO_TARGET_DIR=$(abspath $1)
# A copy of the source with the planted bugs of tests/mutants, and the programs that are built from it.
MUTANTS := $(abspath $(TARGET_DIR))/mutants
IN_MUTANTS = $(call VARIANT,$(MUTANTS)) tools/in_copy.sh $(MUTANTS)/source
# With REPORTS=folder, a suite writes its JUnit report there. The tests of a suite do not inherit the folder.
REPORT = $(if $(REPORTS),$(shell mkdir -p $(REPORTS))$(abspath $(REPORTS))/$@.xml)
unexport REPORTS
NODE_REPORT = $(REPORT:%=--test-reporter-destination=stdout --test-reporter=junit --test-reporter-destination=%)
PYTEST = pytest --quiet $(REPORT:%=--junitxml=%)

## Test the rules and parsers

histories: setup ## the tests of the rules with all their random histories, optimized; PART=2 for one of 32 parts, in the build of the tests
	HISTORIES_PART=$(or $(PART),all) cargo $(if $(PART),quick-test $(SAME_FEATURES),test --profile search) --quiet -p orc-domain --lib \
	  -- --skip recorded_logs

laws: ## the laws over FILES=20000 generated workflow files, from the seed FROM=1
	LAWS_FILES=$(or $(FILES),20000) LAWS_FROM=$(FROM) cargo quick-test --quiet --test laws -- --nocapture

laws-real: setup ## the laws over FILES=200 generated files, with real scripts on a real node
	LAWS_REAL_FILES=$(or $(FILES),200) LAWS_FROM=$(FROM) cargo quick-test --quiet --test gateway laws:: -- --nocapture

laws-mutants: setup ## whether generated files reveal 16 planted bugs, at least one for each of the laws 1 to 8 and 13
	tests/mutants/plant.sh $(MUTANTS)
	$(IN_MUTANTS) tests/mutants/laws.sh cargo quick-test --quiet --locked --test laws

fuzz: setup-release ## every parser of external input, SECONDS=60 each, starting from the corpus; TARGET=workflow for one
	SECONDS_EACH=$(or $(SECONDS),60) timeout 2h tools/fuzz.sh $(TARGET)

coverage: setup ## line coverage of the Rust tests and of `interop`, by package, about an hour; fails below 90 %
	@tools/with_docker.sh $(PYTHON) tools/coverage.py $(ARGS)

## Test the interfaces

test-programs: $(if $(ORC_BIN),,setup)
	$(if $(ORC_BIN),,cargo quick-build)

contract: test-programs ## the OpenAPI document against real nodes: every curl example, generated clients, and Schemathesis; EXAMPLES=10 SEED=1 PART=1/3
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 90m $(PYTEST) --capture=no tests/contract

interfaces: test-programs ## whether programs for each release still work: libraries, commands, OpenAPI document
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 20m $(PYTEST) tests/interfaces

libraries: test-js test-python conformance test-packages ## the four below

test-js: test-programs ## lints, types and tests of the JavaScript library
	npm --prefix client/js ci --prefer-offline --no-audit --no-fund
	npm --prefix client/js run lint
	$(WITH_ORC) cd client/js; JUNIT=$(REPORT) timeout 30m node tests/run.js

# OLDEST=folder names the `python` of the oldest supported version. The tests in tests/latest need a newer one.
test-python: test-programs ## lints, types and tests of the Python library
	cd client/python; $(IN_PYTHON_ENV) sh -c 'ruff check --no-cache && ruff format --no-cache --check && mypy --cache-dir=/dev/null'
	$(WITH_ORC) cd client/python; $(IN_PYTHON_ENV) timeout 15m $(OLDEST:%=%/)python -m $(PYTEST)
	$(WITH_ORC) cd client/python; $(IN_PYTHON_ENV) timeout 5m python -m $(PYTEST:%.xml=%-latest.xml) tests/latest

conformance: test-programs ## the scenarios that the Rust, JavaScript and Python libraries must all pass
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 20m $(PYTEST) tests/conformance

test-packages: test-programs ## installs each library in an empty folder and runs its quick start; ONLY=rust for one
	$(WITH_ORC) $(IN_PYTHON_ENV) ORC_PACKAGES_TARGET=$(abspath $(TARGET_DIR))/packages timeout 30m $(PYTEST) \
	  $(or $(ONLY:%=tests/packages/test_%.py),tests/packages)

test-dashboard: lint-dashboard test-programs ## the dashboard in Chromium against real nodes; ONLY=logs for one file, PICTURES=folder saves every view
	$(WITH_ORC) timeout 45m $(NPM_UI) test -- $(REPORT:%=--reporter=default --reporter=junit --outputFile=%) \
	  $(if $(ONLY),web/ $(ONLY:%=tests/%.test.ts))

interop: test-programs ## nodes with the systems around them: nginx, PostgreSQL, brokers, Claude Code and more; ONLY=postgres for one
	npm --prefix tests/interop ci --no-audit --no-fund
	npm --prefix tests/interop run lint
	$(WITH_ORC) $(IN_PYTHON_ENV) tools/with_docker.sh timeout 110m npm --prefix tests/interop test -- \
	  $(NODE_REPORT) $(ONLY:%=%.test.js)

OPTIONAL := tests/interop/optional

test-agents: test-programs ## the real Codex and OpenCode in a sandbox, with scripted answers; not part of CI
	npm --prefix $(OPTIONAL) ci --no-audit --no-fund
	$(WITH_ORC) timeout 15m node --test --test-reporter=spec $(OPTIONAL)/agents.js

test-model: test-programs ## Claude Code and the proxy with a small real model; needs micromamba; not part of CI
	npm --prefix tests/interop ci --no-audit --no-fund
	$(WITH_ORC) folder=$$(PYTHON=$(PYTHON) $(OPTIONAL)/prepare_model.sh); \
	  ORC_TEST_MODEL=$$folder timeout 30m node --test --test-reporter=spec $(OPTIONAL)/model.js

agent-team: test-programs ## ten issues at once and a plan under faults, with Gitea and Claude Code, and the guards of a landing; ONLY=guards for one file
	npm --prefix tests/interop ci --no-audit --no-fund
	$(WITH_ORC) cd tests/interop && timeout 45m node --test --test-reporter=spec --test-concurrency=1 $(NODE_REPORT) \
	  $(patsubst %,team/%.js,$(or $(ONLY),guards review-agent ten-issues host-ci plan plan-linear))

test-ci: test-programs ## the scripts of CI and of `make quick`: whether a failed test, or a suite that did not run, fails CI
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 10m $(PYTEST) tests/ci

test-demo: test-programs ## `make demo-agents`: its merges, its question, and what it leaves behind; needs bubblewrap and Gitea
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 15m $(PYTEST) tests/demo

## Test the installation

test-build: setup ## how a first build gets RocksDB and its commit, and how it stops without a compiler; needs micromamba, mamba or conda
	$(IN_PYTHON_ENV) timeout 10m $(PYTEST) tests/build

# ORC_BIN=path packs that program, and ONLY leaves packages out. BEFORE=path adds an upgrade from another version.
# ENGINES=1 adds the worker under Docker and podman.
test-install: ## builds the packages, then installs and uses each on a clean Debian; root
	rm -rf $(TARGET_DIR)/dist
	deploy/packaging/build.sh $(TARGET_DIR)/dist $(ONLY)
	export ORC_PACKAGES=$(abspath $(TARGET_DIR))/dist ORC_BIN_BEFORE=$(abspath $(BEFORE)) ENGINES=$(ENGINES); \
	  $(IN_PYTHON_ENV) tools/with_docker.sh timeout 20m $(PYTEST) --capture=no -rs tests/install

# The archive is left out, because it needs a release build.
install-ci:
	DPKG_DEB_COMPRESSOR_TYPE=none $(MAKE) --no-print-directory test-install ONLY="$(or $(ONLY),deb image)" REPORTS=$(REPORTS)

# BEFORE=path names the program of release 0.3.0, for the upgrade from its manifests. FULL=1 runs 100 commits, and measures the start of a job.
test-kubernetes: test-programs ## the chart and the pods on a real Kubernetes; ONLY="install restore" names files; root
	$(WITH_ORC) $(IN_PYTHON_ENV) ORC_BIN_BEFORE=$(abspath $(BEFORE)) ORC_KUBERNETES_FULL=$(FULL) timeout 90m $(PYTEST) \
	  $(if $(ONLY),$(patsubst %,tests/kubernetes/test_%.py,$(sort manifests $(ONLY))),tests/kubernetes)

kubernetes: test-programs ## runs that Kubernetes until Ctrl-C, and prints how to enter it; root
	$(WITH_ORC) $(IN_PYTHON_ENV) PYTHONPATH=tools python3 tests/kubernetes/by_hand.py

## Test a release

PREVIOUS ?= $(TARGET_DIR)/previous

previous-release: setup
	tests/release/build_previous.sh $(PREVIOUS)

test-upgrade: previous-release ## three packaged nodes under load: from the previous release to this one, back, and forward; root, Gitea
	rm -rf $(TARGET_DIR)/upgrade
	deploy/packaging/build.sh $(TARGET_DIR)/upgrade deb
	cp -r $(PREVIOUS)/dist $(TARGET_DIR)/upgrade/previous
	$(IN_PYTHON_ENV) CI=true ORC_PACKAGES=$(abspath $(TARGET_DIR))/upgrade \
	  tools/with_docker.sh timeout 20m $(PYTEST) --capture=no tests/install -k previous_package

test-old-clients: previous-release test-programs ## the previous release's tests of its libraries, workers and workflow files, against new nodes; ONLY=python for one
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 60m tests/release/previous_clients.sh $(PREVIOUS) $(ONLY)

test-bare: ## `make demo` and `make test` as an ordinary user on a Debian with only the README's packages; root
	timeout 90m tests/release/bare_debian.sh

test-from-git: ## `cargo install --git` of the current commit into target/installed, and a repository's CI with that program
	rm -rf $(TARGET_DIR)/installed
	$(IN_PYTHON_ENV) CARGO_INSTALL_ROOT=$(abspath $(TARGET_DIR))/installed timeout 2h $(PYTEST) --capture=no tests/release

## Test real nodes under faults

chaos-programs: setup-release
	@tools/chaos_needs.sh
	cargo build --release --bin orc --bin chaos

chaos: chaos-programs ## real faults on real nodes under load, checked, about 55 minutes; root; FAULT=power-all for one, ARGS="--rounds 10 --seed 7"
	tools/with_docker.sh timeout 90m $(TARGET_DIR)/release/chaos $(FAULT) --no-failed-calls --no-write-max 100=15 $(ARGS)

campaigns: power-cuts leader-kills rolling-restarts ## the three below, about 22 minutes

power-cuts: chaos-programs ## ROUNDS=100 power cuts of all nodes under load, states compared after each, about 8 minutes; root
	timeout 30m $(TARGET_DIR)/release/chaos power-all --rounds $(or $(ROUNDS),100) --calm-ms 500 --alike --no-failed-calls

leader-kills: chaos-programs ## ROUNDS=60 kills of the leader under load; fails if writes stop for too long, about 12 minutes; root
	timeout 20m $(TARGET_DIR)/release/chaos kill-leader --rounds $(or $(ROUNDS),60) --calm-ms 1000 --no-failed-calls \
	  --no-write-max 50=2,99=3,100=5

rolling-restarts: chaos-programs ## ROUNDS=10 times every node restarted by SIGTERM; fails if a retried call fails, about 2 minutes; root
	timeout 15m $(TARGET_DIR)/release/chaos rolling-restart --rounds $(or $(ROUNDS),10) --calm-ms 2000 --no-failed-calls

rolling-upgrade: chaos-programs ## every node restarted with the program BEFORE=path of another version, and back, under load; root; ROUNDS=3
	ORC_BIN_BEFORE=$(abspath $(BEFORE)) timeout 15m $(TARGET_DIR)/release/chaos rolling-upgrade --rounds $(or $(ROUNDS),3) --no-failed-calls

fail-points: setup ## nodes that end in the middle of writing, at every place that has a name, in a program built for it; root; ROUNDS=3
	@tools/chaos_needs.sh
	$(call VARIANT,$(TARGET_DIR)/fail-points) cargo quick-build --bin orc --bin chaos --features orc-node/jemalloc,orc-node/fail-points
	env -u ORC_BIN timeout 30m $(TARGET_DIR)/fail-points/debug/chaos fail-points --rounds $(or $(ROUNDS),3) --out $(TARGET_DIR)/chaos

chaos-mutants: setup ## whether faults of real nodes find planted bugs, in a program built for it, about 5 minutes; root
	@tools/chaos_needs.sh
	tests/mutants/plant.sh $(MUTANTS)
	$(IN_MUTANTS) cargo quick-build --locked --bin orc --bin chaos --features orc-node/jemalloc
	env -u ORC_BIN $(MUTANTS)/debug/chaos power-all pause-follower kill-leader --rounds 3 --out $(TARGET_DIR)/chaos-mutants
	@for planted in bug_no_fsync:power-all bug_no_fencing:pause-follower bug_idem_not_atomic:kill-leader; do \
	  env -u ORC_BIN PLANTED_BUG=$${planted%:*} timeout 10m $(MUTANTS)/debug/chaos $${planted#*:} --rounds 3 --out $(TARGET_DIR)/chaos-mutants || exit 1; \
	done

# The debug build with the allocator of the packages. With ORC_BIN=path, the programs beside that one are used.
ci-programs: $(if $(ORC_BIN),,setup)
	$(if $(ORC_BIN),,cargo quick-build --features orc-node/jemalloc)

DEBUG_CHAOS = $${ORC_BIN%/*}/chaos --out $(TARGET_DIR)/chaos

chaos-smoke: ci-programs ## each of FAULT="kill-leader power-all" once, with the programs that the tests use; root
	@tools/chaos_needs.sh
	$(WITH_ORC) timeout 10m $(DEBUG_CHAOS) $(or $(FAULT),kill-leader power-all) --rounds 1

chaos-pipelines: ci-programs ## a cancel, killed workers and a killed leader in the middle of every form of a pipeline, 1 to 2 minutes; root
	$(WITH_ORC) tools/with_docker.sh timeout 15m $(DEBUG_CHAOS) --rounds 1 \
	  $(or $(FAULT),pipelines-cancel pipelines-kill-workers pipelines-kill-leader)

breaks: ci-programs ## DEPLOYMENTS=200 while connections break and nodes are down, about 15 minutes; root; SEED=1, and RULES=6 must fail
	@tools/chaos_needs.sh
	$(WITH_ORC) PYTHONPATH=tools timeout $$((20 + $(or $(DEPLOYMENTS),200) / 8))m $(PYTHON) tests/breaks/run.py --out $(TARGET_DIR)/breaks \
	  $(SEED:%=--seed %) $(DEPLOYMENTS:%=--deployments %) $(RULES:%=--rules %)

MINUTES ?= 30

limits: setup-release ## MINUTES=30 at every limit at once; fails above 1 GiB a node, p99 above 5 times that without, or if work is lost
	cargo build --release --bin orc --bin limits
	timeout $$(($(MINUTES) + 30))m $(TARGET_DIR)/release/limits --minutes $(MINUTES)

## Simulate

FROM ?= 1

# With PATCHED=1 the simulation contains the planted bugs. They stay inactive unless --bug names one.
# It shares the build of the tests, and compiles only the crates above `runtime` again. With FAST=1 it is optimized.
SIMULATOR = $(if $(PATCHED),$(MUTANTS),$(TARGET_DIR))/$(if $(FAST),search,debug)/orc-simulation
SIMULATE = timeout 7200 $(SIMULATOR) --out $(TARGET_DIR)/simulation/$@
CHOSEN_SEEDS = $(if $(SEED),--seed $(SEED) --keep,--seeds $(or $(SEEDS),$1) --from $(FROM))

simulator: setup
	$(if $(PATCHED),tests/mutants/plant.sh $(MUTANTS))
	$(if $(PATCHED),$(IN_MUTANTS)) cargo build --locked $(SIMULATION) $(if $(FAST),--profile search)

sim: simulator ## simulated clusters under faults, checked: SEED=7 for one, SEEDS=1000 FAST=1 for many, ARGS="--faults Power,Isolate"
	$(SIMULATE) $(call CHOSEN_SEEDS,64) $(ARGS)

git-histories: simulator ## laws 9 to 11 over SEEDS=100 seeds, each with 50 generated histories of repositories; SEED=7 for one
	$(SIMULATE) --git $(call CHOSEN_SEEDS,100) $(ARGS)

landings: simulator ## law 12 over SEEDS=64 seeds, each with 51 issues that agents resolve; SEED=7 for one
	$(SIMULATE) --git --land $(call CHOSEN_SEEDS,64) $(ARGS)

backlogs: simulator ## law 14 over SEEDS=64 seeds, each with 20 dependent issues and 4 plans; SEED=7 for one
	$(SIMULATE) --git --backlog $(call CHOSEN_SEEDS,64) $(ARGS)

sim-breaks: simulator ## laws 4 and 10 over SEEDS=32 seeds, each with 12 breaks or outages of up to 120 s; SEED=7 for one
	$(SIMULATE) --breaks $(call CHOSEN_SEEDS,32) $(ARGS)

git-cases: simulator ## the scripted cases of repositories, with the latencies of SEEDS=8 seeds
	$(SIMULATE) --git --cases $(call CHOSEN_SEEDS,8) $(if $(SEED),,--again) $(ARGS)

CALM_HISTORIES = $(TARGET_DIR)/simulation/calm-histories/seed-1/histories.jsonl

calm-histories: simulator
	$(SIMULATE) --git --calm --seed 1 --keep

git-record: calm-histories ## writes the twenty histories that `make interop` replays on Gitea
	cp $(CALM_HISTORIES) tests/interop/gitea

git-record-check: calm-histories
	@diff tests/interop/gitea/histories.jsonl $(CALM_HISTORIES) || \
	  { echo "error: the histories for Gitea have other results now: if these are right, run make git-record" >&2; exit 1; }

mutants: ## whether the simulation finds 33 planted bugs, each within SEEDS=64; ARGS="--bug NAME" for one
	@$(MAKE) --no-print-directory sim PATCHED=1 ARGS="--mutants $(or $(SEEDS),64) $(ARGS)"
