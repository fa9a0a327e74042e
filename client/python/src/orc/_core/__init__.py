"""The part that both clients share: addresses, retries, streams, and the two drivers."""
