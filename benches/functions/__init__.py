"""The measurements and the workers of benches/bench_functions.py."""
