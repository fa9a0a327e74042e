name: Release
triggers: { push: { branches: [release] } }
steps:
  - { id: build, run: date +%s%N | tee -a /srv/built > package }
  - { id: ask, approval: { prompt: Publish the package? } }
  - { id: publish, run: cat package >> /srv/published }
