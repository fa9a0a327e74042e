name: Interleaved parallel routing # any order that respects `needs`, but one step at a time
x-alone: &alone { action: work, concurrency: { group: "${{ run.id }}", limit: 1 } }
steps:
  - { <<: *alone, id: migrate }
  - { <<: *alone, id: seed, needs: [migrate] }
  - { <<: *alone, id: vacuum, needs: [] }
