name: Structured discriminator # the first result is enough, and the other branch runs to its end
steps:
  - parallel: [{ id: eu, action: work }, { id: us, action: work }]
    join: { count: 1, cancel: false }
  - { id: announce, action: work }
