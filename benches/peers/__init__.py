"""Modules of benches/bench_peers.py for installation, processes, peer servers, workloads and the report."""
