"""`make demo-agents`: a requirement becomes merges, with a scripted model."""
