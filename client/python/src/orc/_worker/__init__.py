"""The worker, as `docs/reference/worker-protocol.md` specifies it."""
