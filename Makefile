# Two commands do everything on a fresh machine: `make demo` and `make test`. `make help` lists the rest.
# `check` only reads, `fix` writes. Every target that builds needs RocksDB, which `setup` prepares once.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.PHONY: help setup setup-release lint histories interfaces test-build sim-ci \
  demo dev test check fix bench bench-growth bench-bursts bench-peers coverage docker-demo chaos chaos-smoke campaigns power-cuts leader-kills simulator sim mutants \
  rolling-restarts rolling-upgrade limits fail-points chaos-pipelines chaos-mutants fuzz interop \
  bench-libraries test-programs lint-python contract libraries test-js test-python conformance test-packages test-kubernetes \
  dashboard lint-dashboard test-dashboard bench-dashboard packages test-install soak

# The simulation is a workspace of its own: it builds our crates with a simulated network, which no other program may get.
SIMULATION := tests/simulation
TARGET_DIR := $(or $(CARGO_TARGET_DIR),target)
# Tests and benchmarks must not use the cluster that `orc login` has saved.
export ORC_CONTEXT := none
# A copy of the source with the planted bugs of tests/mutants/bugs.patch.
MUTANTS := $(TARGET_DIR)/mutants
# The debug build with the allocator of the packages.
BUILD_WITH_JEMALLOC := cargo quick-build --features orc-node/jemalloc
PYTHON ?= python3
BENCH_PYTHON = PYTHONPATH=tools $(PYTHON)
NODES ?= 3
# Runs a program of the Python environment of the tests, with the Python library of this checkout.
IN_PYTHON_ENV = bin=$$(PYTHON=$(PYTHON) $(CURDIR)/tools/python_env.sh); PATH=$$bin:$$PATH PYTHONPATH=$(CURDIR)/client/python/src
# Names the program under test. ORC_BIN=path skips the build.
WITH_ORC = export ORC_BIN=$(abspath $(or $(ORC_BIN),$(TARGET_DIR)/debug/orc));

help: ## list the targets
	@grep -E '^[a-z-]+:.*## ' $(firstword $(MAKEFILE_LIST)) | sed -E 's/:.*## /\t/' | expand -t 14

setup: ## prepare RocksDB once (cached), install libclang and g++ where they are missing
	@tools/compilers.sh --install && tools/rocksdb.sh quick >/dev/null

# Cargo prepares RocksDB too, but cannot show what it waits for.
setup-release:
	@tools/compilers.sh --install && tools/rocksdb.sh optimized >/dev/null

demo: ## three nodes, a real workflow, the leader killed: shown and measured
	@$(PYTHON) tools/demo.py

dev: setup ## a cluster of NODES=3 on this machine, in the foreground
	cargo quick-build --bin orc
	exec $(TARGET_DIR)/debug/orc dev --nodes $(NODES)

test: setup ## the tests of the workspace, and the commands of the manual
	@PYTHON=$(PYTHON) tools/test.sh

histories: ## the tests of the rules with all their random histories, in an optimized build
	ALL_HISTORIES=1 cargo test --quiet --profile histories -p orc-domain --lib

check: lint ## format, lints, docs, tests
	@$(MAKE) --no-print-directory test

# Lints another workspace with the profile of this one, so that both share the checks of their dependencies.
CLIPPY_OTHER = cargo clippy --config Cargo.toml --target-dir $(TARGET_DIR) --manifest-path

lint: setup lint-python ## format, lints and docs
	cargo fmt --all --check
	cargo fmt --manifest-path $(SIMULATION)/Cargo.toml --check
	cargo fmt --manifest-path tests/fuzz/Cargo.toml --check
	cargo fmt --manifest-path benches/libraries/Cargo.toml --check
	tests/mutants/plant.sh --check
	cargo clippy --workspace --all-targets -- -D warnings
	cargo clippy -p orc-client -- -D warnings # without the feature `tls`
	$(CLIPPY_OTHER) $(SIMULATION)/Cargo.toml -- -D warnings
	$(CLIPPY_OTHER) tests/fuzz/Cargo.toml --all-features -- -D warnings
	$(CLIPPY_OTHER) benches/libraries/Cargo.toml -- -D warnings
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --features tokio/test-util

lint-python: ## Ruff and mypy on the Python code of tests, tools and examples
	$(IN_PYTHON_ENV) ruff check --no-cache tests examples/app benches/libraries benches/bench_artifacts.py benches/bench_libraries.py \
	  tools/build.py benches/soak.py deploy/packaging
	$(IN_PYTHON_ENV) mypy --strict --cache-dir=/dev/null tests/manual/*.py tests/stored/*.py examples/app/src
	$(IN_PYTHON_ENV) mypy --strict --cache-dir=/dev/null --follow-imports=silent benches/bench_artifacts.py \
	  tests/kubernetes/{manifests,pods}.py tools/build.py benches/soak.py deploy/packaging/licenses.py
	$(IN_PYTHON_ENV) MYPYPATH=tests/manual mypy --strict --cache-dir=/dev/null --follow-imports=silent \
	  benches/bench_libraries.py benches/libraries/*.py tests/install/systems.py \
	  $$(ls tests/{conformance,conformance/drivers,contract,packages}/*.py | grep -v '/test_\|/conftest')
	$(IN_PYTHON_ENV) mypy --strict --cache-dir=/dev/null $$(ls tests/interfaces/*.py | grep -v '/test_\|/conftest')

test-programs: $(if $(ORC_BIN),,setup)
	$(if $(ORC_BIN),,cargo quick-build)

contract: test-programs ## the OpenAPI document against real nodes: every curl example, and Schemathesis; EXAMPLES=10 SEED=1
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 90m pytest --quiet --capture=no tests/contract

interfaces: test-programs ## whether programs for the last release still work: libraries, commands, OpenAPI document
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 20m pytest --quiet tests/interfaces

test-build: setup ## how a first build gets RocksDB, and how it stops without a compiler; needs micromamba, mamba or conda
	$(IN_PYTHON_ENV) timeout 10m pytest --quiet -p no:cacheprovider tests/build

libraries: test-js test-python conformance test-packages ## the four below

# OLDEST=folder names the `node` and `python` of the oldest supported versions, for the libraries' own tests.
test-js: test-programs ## lints, types and tests of the JavaScript library
	npm --prefix client/js ci --prefer-offline --no-audit --no-fund
	npm --prefix client/js run lint
	$(WITH_ORC) cd client/js; timeout 30m $(OLDEST:%=%/)node tests/run.js

test-python: test-programs ## lints, types and tests of the Python library
	cd client/python; $(IN_PYTHON_ENV) sh -c 'ruff check --no-cache && ruff format --no-cache --check && mypy --cache-dir=/dev/null'
	$(WITH_ORC) cd client/python; $(IN_PYTHON_ENV) timeout 15m $(OLDEST:%=%/)python -m pytest --quiet

conformance: test-programs ## the scenarios that the Rust, JavaScript and Python libraries must all pass
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 20m pytest --quiet tests/conformance

test-packages: test-programs ## installs each library in an empty folder and runs its quick start
	$(WITH_ORC) $(IN_PYTHON_ENV) ORC_PACKAGES_TARGET=$(abspath $(TARGET_DIR))/packages timeout 30m pytest --quiet tests/packages

test-kubernetes: test-programs ## the manifests against the published schemas, and their pods in namespaces (root)
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 10m pytest --quiet tests/kubernetes

packages: ## a .deb, a portable .tar.gz and an image, in target/dist; ONLY="deb tarball image" selects
	deploy/packaging/build.sh $(TARGET_DIR)/dist $(ONLY)

# ORC_BIN=path packs that program, and ONLY leaves packages out. BEFORE=path adds an upgrade from another version.
test-install: ## builds the packages, then installs and uses each on a clean Debian; root
	rm -rf $(TARGET_DIR)/dist
	deploy/packaging/build.sh $(TARGET_DIR)/dist $(ONLY)
	export ORC_PACKAGES=$(abspath $(TARGET_DIR))/dist ORC_BIN_BEFORE=$(abspath $(BEFORE)); \
	  $(IN_PYTHON_ENV) tools/with_docker.sh timeout 20m pytest --quiet --capture=no -rs tests/install

NPM_UI := npm --prefix ui

dashboard: ## builds ui/dist from ui/web; commit both. Needs Node.js 20.19
	$(NPM_UI) ci --prefer-offline --no-audit --no-fund
	$(NPM_UI) run build

lint-dashboard: ## lints and types of the dashboard, and whether ui/dist is the build of ui/web
	$(NPM_UI) ci --prefer-offline --no-audit --no-fund
	$(NPM_UI) run lint
	$(NPM_UI) run build -- --outDir node_modules/.dist --emptyOutDir
	@diff --recursive --brief ui/dist ui/node_modules/.dist || { echo "error: ui/dist is outdated: run make dashboard" >&2; exit 1; }

test-dashboard: lint-dashboard test-programs ## the dashboard in Chromium against real nodes; PICTURES=folder saves every view
	$(WITH_ORC) timeout 45m $(NPM_UI) test

bench-dashboard: lint-dashboard $(if $(ORC_BIN),,setup-release) ## the dashboard with 100,000 runs and a log of 1,000,000 lines
	$(if $(ORC_BIN),,cargo build --release -p orc-node --bin orc)
	ORC_BIN=$(abspath $(or $(ORC_BIN),$(TARGET_DIR)/release/orc)) timeout 40m $(NPM_UI) run test:scale

fix: setup ## format and apply the lints' suggestions
	cargo fmt --all
	cargo fmt --manifest-path $(SIMULATION)/Cargo.toml
	cargo fmt --manifest-path tests/fuzz/Cargo.toml
	cargo fmt --manifest-path benches/libraries/Cargo.toml
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

bench: setup-release ## throughput and latency of every workload and of single components, as a dated report; ARGS="--rounds 1 --skip-parts"
	@$(BENCH_PYTHON) benches/bench.py $(ARGS)

bench-growth: setup-release ## the same with up to 100,000 live and 1,000,000 ended runs, about 5 minutes; ARGS="--ended 20000"
	@$(BENCH_PYTHON) benches/bench_growth.py $(ARGS)

bench-bursts: setup-release ## a foreach over 10,000 items beside state writes, and 10,000 timers at one instant, about 2 minutes
	@$(BENCH_PYTHON) benches/bench_bursts.py $(ARGS)

bench-peers: setup-release ## orc and its peers (Restate, etcd, NATS, BullMQ) in turn on this machine; ARGS="--only w3 --rounds 1"
	@$(BENCH_PYTHON) benches/bench_peers.py $(ARGS)

bench-libraries: setup-release ## workers in Rust, JavaScript and Python: tasks a second, and time to the first result; ARGS="--rounds 1"
	cargo build --release -p orc-node --bin orc
	@$(BENCH_PYTHON) benches/bench_libraries.py --binary $(TARGET_DIR)/release/orc $(ARGS)

coverage: setup ## line coverage of the Rust tests and of `interop`, by package, about 30 minutes; fails below 90 %
	@tools/with_docker.sh $(PYTHON) tools/coverage.py $(ARGS)

docker-demo: ## three containers, a run completed, a node killed and back (needs a Docker Engine)
	@docker/demo.sh

# CI injects each of these faults once, into the debug build.
SMOKE := kill-leader pause-leader power-all io-error-follower isolate-leader bridge rolling-restart membership-replace rotate-key

chaos: setup-release ## real faults on real nodes under load, checked, about 55 minutes; root; FAULT=power-all for one, ARGS="--rounds 10 --seed 7"
	@tools/chaos_needs.sh
	cargo build --release --bin orc --bin chaos
	tools/with_docker.sh timeout 90m $(TARGET_DIR)/release/chaos $(FAULT) --no-failed-calls --no-write-max 100=15 $(ARGS)

campaigns: power-cuts leader-kills rolling-restarts ## the three below, about 22 minutes

power-cuts: setup-release ## ROUNDS=100 power cuts of all nodes under load, states compared after each, about 8 minutes; root
	@tools/chaos_needs.sh
	cargo build --release --bin orc --bin chaos
	timeout 30m $(TARGET_DIR)/release/chaos power-all --rounds $(or $(ROUNDS),100) --calm-ms 500 --alike --no-failed-calls

leader-kills: setup-release ## ROUNDS=60 kills of the leader under load; fails if writes stop for too long, about 12 minutes; root
	@tools/chaos_needs.sh
	cargo build --release --bin orc --bin chaos
	timeout 20m $(TARGET_DIR)/release/chaos kill-leader --rounds $(or $(ROUNDS),60) --calm-ms 1000 --no-failed-calls \
	  --no-write-max 50=2,99=3,100=5

rolling-restarts: setup-release ## ROUNDS=10 times every node restarted by SIGTERM; fails if a retried call fails, about 2 minutes; root
	@tools/chaos_needs.sh
	cargo build --release --bin orc --bin chaos
	timeout 15m $(TARGET_DIR)/release/chaos rolling-restart --rounds $(or $(ROUNDS),10) --calm-ms 2000 --no-failed-calls

fail-points: setup ## nodes that end in the middle of writing, at every place that has a name, in a program built for it; root; ROUNDS=3
	@tools/chaos_needs.sh
	cargo build --bin orc --bin chaos --features orc-node/fail-points
	timeout 30m $(TARGET_DIR)/debug/chaos fail-points --rounds $(or $(ROUNDS),3)

chaos-mutants: setup ## whether faults of real nodes find planted bugs, in a program built for it, about 5 minutes; root
	@tools/chaos_needs.sh
	tests/mutants/plant.sh $(MUTANTS)
	cargo build --manifest-path $(MUTANTS)/source/Cargo.toml --target-dir $(MUTANTS) --bin orc --bin chaos
	$(MUTANTS)/debug/chaos power-all pause-follower kill-leader --rounds 3 --out $(TARGET_DIR)/chaos-mutants
	@for planted in bug_no_fsync:power-all bug_no_fencing:pause-follower bug_idem_not_atomic:kill-leader; do \
	  PLANTED_BUG=$${planted%:*} timeout 10m $(MUTANTS)/debug/chaos $${planted#*:} --rounds 3 --out $(TARGET_DIR)/chaos-mutants || exit 1; \
	done

rolling-upgrade: setup-release ## every node restarted with the program BEFORE=path of another version, and back, under load; root; ROUNDS=3
	@tools/chaos_needs.sh
	cargo build --release --bin orc --bin chaos
	ORC_BIN_BEFORE=$(abspath $(BEFORE)) timeout 15m $(TARGET_DIR)/release/chaos rolling-upgrade --rounds $(or $(ROUNDS),3) --no-failed-calls

chaos-smoke: setup ## nine of the faults once, with the programs that the tests use, about 3 minutes
	@tools/chaos_needs.sh
	$(BUILD_WITH_JEMALLOC)
	timeout 10m $(TARGET_DIR)/debug/chaos $(SMOKE) --rounds 1

chaos-pipelines: setup ## a cancel, killed workers and a killed leader in the middle of every form of a pipeline, 1 to 2 minutes; root
	$(BUILD_WITH_JEMALLOC)
	tools/with_docker.sh timeout 15m $(TARGET_DIR)/debug/chaos pipelines-cancel pipelines-kill-workers pipelines-kill-leader --rounds 1

interop: test-programs ## nodes with the systems around them: nginx, PostgreSQL, brokers, Claude Code and more; ONLY=postgres for one
	npm --prefix tests/interop ci --no-audit --no-fund
	npm --prefix tests/interop run lint
	$(WITH_ORC) $(IN_PYTHON_ENV) timeout 20m npm --prefix tests/interop test -- $(ONLY:%=%.test.js)

fuzz: setup-release ## every parser of external input, SECONDS=60 each, starting from the corpus; TARGET=workflow for one
	SECONDS_EACH=$(or $(SECONDS),60) timeout 2h tools/fuzz.sh $(TARGET)

MINUTES ?= 30

limits: setup-release ## MINUTES=30 at every limit at once; fails above 1 GiB a node, p99 above 5 times that without, or if work is lost
	cargo build --release --bin orc --bin limits
	timeout $$(($(MINUTES) + 30))m $(TARGET_DIR)/release/limits --minutes $(MINUTES)

soak: setup-release ## five nodes for an hour at 70 % of their peak, one restarted every five minutes; ARGS="--rate 100 --minutes 5"
	cargo build --release -p orc-node --bin orc
	@$(BENCH_PYTHON) benches/soak.py --binary $(TARGET_DIR)/release/orc --logs $(TARGET_DIR)/soak $(ARGS)

SEEDS ?= 64
FROM ?= 1

# With PATCHED=1 the simulation contains the planted bugs. They stay inactive unless --bug names one.
# With FAST=1 it is optimized. A seed takes a third less time, which makes up for the longer build after about 500 seeds.
SIMULATOR_PROFILE = $(if $(FAST),fast,light)
SIMULATOR = $(TARGET_DIR)/$(SIMULATOR_PROFILE)/orc-simulation

simulator: setup
	$(if $(PATCHED),tests/mutants/plant.sh $(MUTANTS))
	cargo build --locked --manifest-path $(if $(PATCHED),$(MUTANTS)/source/)$(SIMULATION)/Cargo.toml --target-dir $(TARGET_DIR) \
	  --profile $(SIMULATOR_PROFILE)

sim: simulator ## simulated clusters under faults, checked: SEED=7 for one, SEEDS=1000 FAST=1 for many, ARGS="--faults Power,Isolate"
	timeout 7200 $(SIMULATOR) $(if $(SEED),--seed $(SEED) --keep,--seeds $(SEEDS) --from $(FROM)) \
	  --out $(TARGET_DIR)/simulation $(ARGS)

sim-ci:
	@$(MAKE) --no-print-directory simulator PATCHED=1
	timeout --foreground 80m .ci/simulate

# As a prerequisite, `simulator` would be built only once for `make sim mutants`, and without the planted bugs.
mutants: ## whether the simulation finds sixteen planted bugs, each within SEEDS=64, about 15 minutes
	@$(MAKE) --no-print-directory simulator PATCHED=1
	timeout 7200 $(SIMULATOR) --mutants $(SEEDS) --from $(FROM) --out $(TARGET_DIR)/simulation $(ARGS)
