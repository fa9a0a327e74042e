# One node of a cluster on three machines. Copy this file to each machine, and write a file `.env` beside it:
#   ORC_NODE_ID=2              a different number on each machine
#   ORC_ADDRESS=10.0.0.2       this machine's address, at which the others reach it
#   ORC_JOIN=10.0.0.1:7520     on all machines but the first
# docs/operations/docker.md has the steps of the first start.

services:
  node:
    image: ${ORC_IMAGE:-orc:0.3.0}
    command: server
    restart: unless-stopped
    stop_grace_period: 40s
    # Nodes advertise their machine's address, and limit connections by the caller's address.
    network_mode: host
    environment:
      ORC_NODE_ID: ${ORC_NODE_ID:?set it in .env}
      ORC_DATA_DIR: /var/lib/orc/data
      ORC_LISTEN: ${ORC_ADDRESS:?set it in .env}:7420
      ORC_PEER_LISTEN: ${ORC_ADDRESS}:7520
      ORC_ACCESS: "on"
      ORC_JOIN: ${ORC_JOIN:-}
      ORC_BOOTSTRAP: ${ORC_BOOTSTRAP:-}
      ORC_INVITE: ${ORC_INVITE:-}
    volumes: ["data:/var/lib/orc"]
    # A node refuses new work when it uses more than three quarters of this limit.
    mem_limit: ${ORC_MEMORY:-2g}
    ulimits: { nofile: 16384 }
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    logging: { driver: local }

volumes:
  data:
