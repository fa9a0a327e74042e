name: Agent
triggers: { push: { branches: [task] } }
steps:
  - id: work
    sandbox: false
    agent: { provider: scripted, prompt: Finish the draft., ask: true, check: test -e finished }
