"""Modules of benches/bench_ci.py: the files, the workloads, Buildbot and the report."""
