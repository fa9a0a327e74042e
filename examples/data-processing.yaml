# A minimal workflow. A task without an action uses the built-in `echo` action, which returns its config.
name: Data Processing Pipeline
steps:
  - name: Validate Data
    type: task
  - name: Transform Data
    type: task
  - name: Store Results
    type: task
