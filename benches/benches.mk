# The benchmarks. The Makefile in the root includes this file.

# The scripts share modules with the demo and the tests.
BENCH_PYTHON = PYTHONPATH=tools $(PYTHON)

## Measure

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

bench-dashboard: lint-dashboard $(if $(ORC_BIN),,setup-release) ## the dashboard with 100,000 runs and a log of 1,000,000 lines
	$(if $(ORC_BIN),,cargo build --release -p orc-node --bin orc)
	ORC_BIN=$(abspath $(or $(ORC_BIN),$(TARGET_DIR)/release/orc)) timeout 40m $(NPM_UI) run test:scale

soak: setup-release ## five nodes for an hour at 70 % of their peak, one restarted every five minutes; ARGS="--rate 100 --minutes 5"
	cargo build --release -p orc-node --bin orc
	@$(BENCH_PYTHON) benches/soak.py --binary $(TARGET_DIR)/release/orc --logs $(TARGET_DIR)/soak $(ARGS)
