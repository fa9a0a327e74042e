name: Structured loop # repeats a step until its output is right
steps:
  - { id: probe, action: work, repeat: { until: output.healthy, every: 100ms, max: 30 } }
  - { id: ship, action: work }
