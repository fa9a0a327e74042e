name: Cancel task # a signal withdraws one task, and the run continues
steps:
  - parallel: [{ id: soak, action: work }, { wait: { signal: skip } }]
    join: first
  - { id: ship, action: work }
