# Two commands do everything on a fresh machine: `make demo` and `make test`. `make help-all` lists the rest.
# `check` only reads, `fix` writes. Every target that builds needs RocksDB, which `setup` prepares once.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Cargo chooses the features of dependencies from the selected packages, and compiles each choice separately. With these
# flags, it chooses those of `make test`. The simulation depends on every crate, and has no target without its feature.
SAME_FEATURES := -p orc-simulation
SIMULATION := --workspace --exclude orc-benches --no-default-features --features orc-simulation/simulation --bin orc-simulation
TARGET_DIR := $(or $(CARGO_TARGET_DIR),target)
# Tests and benchmarks must not use the cluster that `orc login` has saved.
export ORC_CONTEXT := none
# Nor may they use the cluster or the task that runs them in CI. The worker finds their processes by ORC_TASK_TOKEN.
unexport $(if $(ORC_TASK_ID),$(filter-out ORC_BIN ORC_CACHE ORC_CONTEXT ORC_TASK_TOKEN,$(filter ORC_%,$(.VARIABLES))),ORC_TASK_ID)
PYTHON ?= python3
NODES ?= 3
# Runs a program of the Python environment of the tests, with the Python library of this checkout.
IN_PYTHON_ENV = bin=$$(PYTHON=$(PYTHON) $(CURDIR)/tools/python_env.sh); PATH=$$bin:$$PATH PYTHONPATH=$(CURDIR)/client/python/src
# Names the program under test. ORC_BIN=path skips the build.
WITH_ORC = export ORC_BIN=$(abspath $(or $(ORC_BIN),$(TARGET_DIR)/debug/orc));

MAIN_TARGETS := setup demo demo-agents dev quick test check fix bench sim chaos packages
DESCRIBE = awk -F ':.*\#\# ' '/^[a-z-]+:.*\#\# / { printf "  %-17s %s\n", $$1, $$2 } sub(/^\#\# /, "") { print "\n" $$0 }'

help:
	@for target in $(MAIN_TARGETS); do grep -h "^$$target:" $(MAKEFILE_LIST); done | $(DESCRIBE)
	@printf '\n`make help-all` lists all targets.\n'

help-all:
	@$(DESCRIBE) $(MAKEFILE_LIST)

## Build and run

setup: ## prepare RocksDB once (cached), install libclang and g++ where they are missing
	@tools/compilers.sh --install && tools/rocksdb.sh quick >/dev/null

# Cargo prepares RocksDB too, but cannot show what it waits for.
setup-release:
	@tools/compilers.sh --install && tools/rocksdb.sh optimized >/dev/null

demo: ## three nodes, a real workflow, the leader killed: shown and measured
	@$(PYTHON) tools/demo.py

demo-agents: ## a requirement becomes merges in the dashboard, with a scripted model; UNATTENDED=1 ends by itself
	@PYTHONPATH=tools exec $(PYTHON) -m demo_agents $(ORC_BIN:%=--binary %) $(if $(UNATTENDED),--unattended)

dev: setup ## a cluster of NODES=3 on this machine, in the foreground
	cargo quick-build --bin orc
	exec $(TARGET_DIR)/debug/orc dev --nodes $(NODES)

docker-demo: ## three containers, a run completed, a node killed and back (needs a Docker Engine)
	@docker/demo.sh

packages: ## a .deb, a portable .tar.gz and an image, in target/dist; ONLY="deb tarball image" selects
	deploy/packaging/build.sh $(TARGET_DIR)/dist $(ONLY)

NPM_UI := npm --prefix ui

dashboard: ## builds ui/dist from ui/web; commit both. Needs Node.js 26
	$(NPM_UI) ci --prefer-offline --no-audit --no-fund
	$(NPM_UI) run build

## Check

# These tests need a certain rate of calls, so no other test may run beside them.
TIMED_TESTS := bench_command:: _follower_under_load _killed_under_load _restarted_under_load the_performance_targets_are_met \
  thousands_of_waits_

quick: setup ## clippy and the unit tests of the crates with uncommitted changes; BASE=main for all changes since a commit
	@$(PYTHON) tools/quick.py $(or $(BASE),HEAD)

test: setup ## the tests of the workspace, and the commands of the manual
	@PYTHON=$(PYTHON) tools/test.sh $(TIMED_TESTS:%=--skip %)

test-timed: setup ## the tests that need an idle machine, one at a time
	timeout 30m cargo quick-test --quiet --tests -- --test-threads 1 $(TIMED_TESTS)

check: lint ## format, lints, docs, tests
	@$(MAKE) --no-print-directory test
	@$(MAKE) --no-print-directory test-timed

# Lints another workspace with the profile of this one, so that both share the checks of their dependencies.
CLIPPY_OTHER = cargo clippy --config Cargo.toml --target-dir $(TARGET_DIR) --manifest-path

ALSO := docs fuzz libraries

lint: setup lint-python lint-simulation $(ALSO:%=lint-%) ## format, lints and docs; ALSO= for the workspace alone
	cargo fmt --all --check
	cargo fmt --manifest-path tests/fuzz/Cargo.toml --check
	cargo fmt --manifest-path benches/libraries/Cargo.toml --check
	tests/mutants/plant.sh --check
	cargo clippy --workspace --all-targets -- -D warnings

lint-simulation: setup
	cargo clippy $(SIMULATION) -- -D warnings

lint-docs: setup
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --features tokio/test-util

lint-fuzz: setup
	$(CLIPPY_OTHER) tests/fuzz/Cargo.toml --all-features -- -D warnings

lint-libraries: setup
	cargo clippy -p orc-client -- -D warnings # without the feature `tls`
	$(CLIPPY_OTHER) benches/libraries/Cargo.toml -- -D warnings

TYPED_SCRIPTS := .ci/*.py tools/demo_agents tools/{build,gitea_server,machine,nodes,processes,quick}.py benches/{bench_artifacts,bench_ci,bench_functions,bench_history,bench_libraries,history,plot_ratios,soak,ci/*,functions/*,libraries/*}.py deploy/packaging/*.py
MYPY = $(IN_PYTHON_ENV) MYPYPATH=tools:tests/manual mypy --strict --cache-dir=/dev/null

lint-python: ## Ruff and mypy on the Python code of tests, tools and examples
	$(IN_PYTHON_ENV) ruff check --no-cache tests examples/app $(TYPED_SCRIPTS)
	$(MYPY) tests/manual/*.py tests/stored/*.py examples/app/src
	$(MYPY) --follow-imports=silent $(TYPED_SCRIPTS) tests/demo/*.py tests/kubernetes/*.py \
	  tests/install/{connected,first_commit,systems}.py \
	  $$(ls tests/{breaks,conformance,conformance/drivers,contract,packages}/*.py | grep -v '/test_\|/conftest')
	$(MYPY) $$(ls tests/interfaces/*.py | grep -v '/test_\|/conftest')
	$(PYTHON) benches/plot_ratios.py --check

licenses: ## the licences, bans and sources of deny.toml; needs cargo-deny
	cargo deny --locked check licenses bans sources

lint-dashboard: ## lints and types of the dashboard, and whether ui/dist is the build of ui/web
	$(NPM_UI) ci --prefer-offline --no-audit --no-fund
	$(NPM_UI) run lint
	$(NPM_UI) run build -- --outDir node_modules/.dist --emptyOutDir
	@diff --recursive --brief ui/dist ui/node_modules/.dist || { echo "error: ui/dist is outdated: run make dashboard" >&2; exit 1; }

fix: setup ## format and apply the lints' suggestions
	cargo fmt --all
	cargo fmt --manifest-path tests/fuzz/Cargo.toml
	cargo fmt --manifest-path benches/libraries/Cargo.toml
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

include tests/tests.mk benches/benches.mk

# No target is a file.
.PHONY: $(shell awk -F : '/^[a-z-]+:/ { print $$1 }' $(MAKEFILE_LIST))
