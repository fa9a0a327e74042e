# Redis beside `orc dev`: docker compose -f deploy/compose/redis.yaml up -d
# It needs no volume, because the cluster keeps every message until a consumer has handled it.

name: orc-redis

services:
  redis:
    image: redis:7
    ports:
      - 127.0.0.1:6379:6379
