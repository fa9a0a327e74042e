name: Blocking discriminator # continues after the first branch; the next run waits for both branches
steps:
  - concurrency: { group: mirrors, limit: 1 }
    steps:
      - parallel: [{ id: eu, action: work }, { id: us, action: work }]
        join: { count: 1, cancel: false }
      - { id: announce, action: work }
