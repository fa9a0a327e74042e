name: Blocking partial join # continues after two branches; the next run waits for all three
steps:
  - concurrency: { group: mirrors, limit: 1 }
    steps:
      - parallel: [{ id: asia, action: work }, { id: eu, action: work }, { id: us, action: work }]
        join: { count: 2, cancel: false }
      - { id: announce, action: work }
