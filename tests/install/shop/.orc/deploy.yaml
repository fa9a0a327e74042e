name: Deploy
triggers: { push: { branches: [main] } }
steps:
  - { id: build, run: git rev-parse HEAD > built }
  - id: deploy
    environment: production
    timeout: 10m
    env: { TOKEN: "${{ secrets.DEPLOY_TOKEN }}" }
    run: |
      test "$TOKEN" = dummy-token
      cat built >> /srv/deployed
      while test -e /srv/hold; do sleep 0.5; done
