# RabbitMQ beside `orc dev`: docker compose -f deploy/compose/rabbitmq.yaml up -d
# It needs no volume, because the cluster keeps every message until a consumer has handled it.
# The user and its password are both `guest`.

name: orc-rabbitmq

services:
  rabbitmq:
    image: rabbitmq:3
    ports:
      - 127.0.0.1:5672:5672
