name: Multiple instances without synchronization # `ship` does not wait for the notifications
steps:
  - { id: build, action: work }
  - { id: notify, needs: [build], foreach: { items: [mail, chat] }, action: work, with: { by: "${{ item }}" } }
  - { id: ship, needs: [build], action: work }
