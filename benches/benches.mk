# The benchmarks. The Makefile in the root includes this file.

# The scripts share modules with the demo and the tests.
BENCH_PYTHON = PYTHONPATH=tools $(PYTHON)
# ORC_BIN=path measures that program, and skips the build.
MEASURED = $(abspath $(or $(ORC_BIN),$(TARGET_DIR)/release/orc))

measured-program: $(if $(ORC_BIN),,setup-release)
	$(if $(ORC_BIN),,cargo build --release -p orc-node --bin orc)

## Measure

bench: measured-program ## the program's size, and the speed of every workload and of single components, as a dated report; ARGS="--rounds 1 --skip-parts"
	@$(BENCH_PYTHON) benches/bench.py --binary $(MEASURED) $(ARGS)

bench-growth: measured-program ## the same with up to 100,000 live and 1,000,000 ended runs, about 5 minutes; ARGS="--ended 20000"
	@$(BENCH_PYTHON) benches/bench_growth.py --binary $(MEASURED) $(ARGS)

bench-history: measured-program ## the rate and restarts with 1,000,000 stored runs, about 40 minutes; ARGS="--seconds 20 --binary OTHER"
	@$(BENCH_PYTHON) benches/bench_history.py --binary $(MEASURED) --history $(TARGET_DIR)/history $(ARGS)

# With ORC_ADDR, `orc bench` would load that cluster instead of a temporary one.
ORC_BENCH = env -u ORC_ADDR -u ORC_LOCAL $(MEASURED) bench

bench-workers: measured-program ## the cost of a task with 500 and 5,000 workers, and a failover while all are busy; ARGS="--workers 200"
	@$(ORC_BENCH) workers $(or $(ARGS),--workers 5000 --seconds 5 --repeat 3)

bench-waiting: measured-program ## memory and the latency of writes with 1,000,000 waiting runs; ARGS="--runs 10000"
	@$(ORC_BENCH) waiting $(or $(ARGS),--runs 1000000 --repeat 3)

bench-bursts: measured-program ## a foreach over 10,000 items beside state writes, and 10,000 timers at one instant, about 2 minutes
	@$(BENCH_PYTHON) benches/bench_bursts.py --binary $(MEASURED) $(ARGS)

bench-peers: measured-program ## orc and its peers (Restate, etcd, NATS, BullMQ) in turn on this machine; ARGS="--only w3 --rounds 1"
	@$(BENCH_PYTHON) benches/bench_peers.py --binary $(MEASURED) $(ARGS)

bench-plot: ## draws the first table of docs/benchmarks.md as docs/pictures/ratios.png
	@$$(PYTHON=$(PYTHON) tools/python_env.sh matplotlib==3.11.2)/python benches/plot_ratios.py

bench-ci: measured-program ## checkouts, caches, checkpoints, logs and pushes beside git, tar and Buildbot, about 10 minutes; ARGS="--sizes tiny --rounds 1"
	@$(BENCH_PYTHON) benches/bench_ci.py --binary $(MEASURED) $(ARGS)

bench-libraries: measured-program ## workers in Rust, JavaScript and Python: tasks a second, and time to the first result; ARGS="--rounds 1"
	@$(BENCH_PYTHON) benches/bench_libraries.py --binary $(MEASURED) $(ARGS)

bench-functions: measured-program ## durable functions in Python: a step beside Restate, and the memory of 100,000 that sleep; ARGS="--only steps --rounds 1"
	@$(BENCH_PYTHON) benches/bench_functions.py --binary $(MEASURED) $(ARGS)

bench-dashboard: lint-dashboard measured-program ## the dashboard with 100,000 runs and a log of 1,000,000 lines
	ORC_BIN=$(MEASURED) timeout 40m $(NPM_UI) run test:scale

soak: measured-program ## five nodes for an hour at 70 % of their peak, one restarted every five minutes; ARGS="--rate 100 --minutes 5"
	@$(BENCH_PYTHON) benches/soak.py --binary $(MEASURED) --logs $(TARGET_DIR)/soak $(ARGS)
