# Three nodes and a worker on one machine: docker compose -f docker/compose.yaml up -d
# HTTP is on loopback ports 7420 to 7422 only. Works with `docker compose` and with docker-compose 1.29.

x-node: &node
  image: ${ORC_IMAGE:-orc}
  build:
    context: ..
    dockerfile: docker/Dockerfile
  restart: always
  stop_grace_period: 40s
  # The ports are published on loopback only. Rejecting other host names prevents DNS rebinding attacks.
  environment: { ORC_HOSTS: localhost }
  # A node refuses new work when it uses more than three quarters of this limit.
  mem_limit: ${ORC_MEMORY:-2g}

services:
  # --bootstrap creates the cluster. Remove the flag after the first start, or the node will create a second
  # cluster if its volume is ever replaced.
  node1:
    <<: *node
    hostname: node1
    command: >-
      server --node-id 1 --data-dir /var/lib/orc/data --listen 0.0.0.0:7420 --peer-listen 0.0.0.0:7520
      --advertise node1 --bootstrap
    volumes: ["node1:/var/lib/orc"]
    ports: ["127.0.0.1:${ORC_PORT_1:-7420}:7420"]
  node2:
    <<: *node
    hostname: node2
    command: >-
      server --node-id 2 --data-dir /var/lib/orc/data --listen 0.0.0.0:7420 --peer-listen 0.0.0.0:7520
      --advertise node2 --join node1:7520
    volumes: ["node2:/var/lib/orc"]
    ports: ["127.0.0.1:${ORC_PORT_2:-7421}:7420"]
  node3:
    <<: *node
    hostname: node3
    command: >-
      server --node-id 3 --data-dir /var/lib/orc/data --listen 0.0.0.0:7420 --peer-listen 0.0.0.0:7520
      --advertise node3 --join node1:7520
    volumes: ["node3:/var/lib/orc"]
    ports: ["127.0.0.1:${ORC_PORT_3:-7422}:7420"]

  worker:
    image: ${ORC_IMAGE:-orc}
    restart: always
    stop_grace_period: 40s
    depends_on: [node1, node2, node3]
    command: >-
      worker --name worker-1 --slots 4 --allow echo,sleep,run,http
      --addr http://node1:7420,http://node2:7420,http://node3:7420

volumes:
  node1:
  node2:
  node3:
