"""Modules of benches/bench_peers.py for installation, peer servers, workloads and the report."""
