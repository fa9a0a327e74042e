# The provider `sh` stands in for a reviewer. It blocks if the pull request adds the line `bug` to the file `code`.
name: Review
triggers: { review: {}, comment: { command: /review } }
steps:
  - id: read
    env:
      ASKED: "${{ git.event == 'comment' ? trigger.comment.author + ' ' + trigger.comment.body : 'nothing' }}"
    agent:
      provider: sh
      prompt: |
        set -e
        git diff "origin/$ORC_GIT_BASE...HEAD" -- code > "$HOME/diff"
        blocking=false comments=
        if grep -q '^+bug' "$HOME/diff"; then
          blocking=true comments='{"path": "code", "line": '$(grep -n bug code | cut -d: -f1)', "body": "Remove the bug"},
            {"path": "./code", "line": 1, "body": "Read this too"},
            {"path": "code", "line": 99, "body": "Too far"}, {"path": "missing", "line": 1, "body": "No file"}'
        fi
        printf '{"summary": "Key: %s. Asked: %s\\n/review", "blocking": %s, "comments": [%s]}' \
          "${WORKER_KEY:-none}" "$ASKED" "$blocking" "$comments"
        exit
      outputSchema: { type: object }
  - action: repo.review
    with:
      summary: ${{ steps.read.outputs.summary }}
      blocking: ${{ steps.read.outputs.blocking }}
      comments: ${{ steps.read.outputs.comments }}
