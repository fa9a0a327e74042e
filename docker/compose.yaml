# Three nodes and a worker on one machine: docker compose -f docker/compose.yaml up -d
# HTTPS is on loopback ports 7420 to 7422 only. Works with `docker compose` and with docker-compose 1.29.
# A new cluster has access on. Volumes of an open cluster stay as they are. To get a token:
#   docker compose -f docker/compose.yaml exec node1 orc --local data token create NAME --role admin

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
  depends_on: { cluster-key: { condition: service_completed_successfully } }

# These services run once, as root, because root owns a new volume.
x-setup: &setup
  image: ${ORC_IMAGE:-orc}
  user: "0"
  entrypoint: [sh, -euc]
  healthcheck: { disable: true }

services:
  # Gives each new node the cluster key. Only a new cluster gets a new key.
  cluster-key:
    <<: *setup
    network_mode: none
    volumes: ["node1:/nodes/1", "node2:/nodes/2", "node3:/nodes/3"]
    command:
      - |
        key=$$(ls /nodes/*/data/cluster.pem 2>/dev/null | head -n 1)
        if [ -z "$$key" ]; then
          if ls /nodes/*/data/identity.toml >/dev/null 2>&1; then exit 0; fi
          key=/dev/shm/cluster.pem
          orc cluster key new "$$key" --quiet
        fi
        for node in /nodes/*; do
          if [ -e "$$node/data/identity.toml" ] || [ -e "$$node/data/cluster.pem" ]; then continue; fi
          install -d -o orc -g orc -m 700 "$$node" "$$node/data"
          install -o orc -g orc -m 600 "$$key" "$$node/data/cluster.pem"
          sync -f "$$node"
        done

  # --bootstrap creates the cluster. Remove the flag after the first start, or the node will create a second
  # cluster if its volume is ever replaced.
  node1:
    <<: *node
    hostname: node1
    command: >-
      server --node-id 1 --data-dir /var/lib/orc/data --listen 0.0.0.0:7420 --peer-listen 0.0.0.0:7520
      --advertise node1 --bootstrap --access on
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

  # Creates the worker's token. The worker itself must not see a node's data folder.
  worker-token:
    <<: *setup
    network_mode: service:node1
    depends_on: [node1, node2, node3]
    volumes: ["node1:/var/lib/orc:ro", "worker-token:/run/orc"]
    command:
      - |
        [ -e data/cluster.pem ] || exit 0
        timeout 300 sh -c 'until orc healthcheck 2>/dev/null; do sleep 1; done'
        orc --local data token create worker-1 --role worker --export --out /run/orc/worker.env
        chown orc /run/orc/worker.env

  worker:
    image: ${ORC_IMAGE:-orc}
    restart: always
    # This must exceed --drain-timeout.
    stop_grace_period: 16m
    # 2 GiB for each slot. The limit keeps a build from taking the memory of the nodes.
    mem_limit: ${ORC_WORKER_MEMORY:-8g}
    depends_on: { worker-token: { condition: service_completed_successfully } }
    volumes: ["worker-token:/run/orc:ro"]
    entrypoint:
      - sh
      - -euc
      - |
        scheme=http
        if [ -e /run/orc/worker.env ]; then . /run/orc/worker.env; scheme=https; fi
        export ORC_ADDR=$$scheme://node1:7420,$$scheme://node2:7420,$$scheme://node3:7420
        exec orc "$$@"
      - orc
    command: worker --name worker-1 --slots 4 --allow echo,sleep,run,http --drain-timeout 15m

volumes:
  node1:
  node2:
  node3:
  worker-token:
