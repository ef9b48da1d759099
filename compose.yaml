# Three nodes for development, on ports 9000 to 9002 of this machine:
#
#   echo "CASSIO_SECRET=$(openssl rand -hex 32)" >> .env
#   docker compose up --wait
#   docker compose exec node1 cassio set ryan jiang
#
# A node advertises one address to both the other nodes and the SDK. The nodes therefore share one
# network namespace, in which 127.0.0.1:9001 leads to the same node as it does on the host.
name: cassiopeia

x-node: &node
  image: cassiopeia
  pull_policy: never
  network_mode: service:network
  environment:
    CASSIO_SECRET: ${CASSIO_SECRET:?put a secret in .env, as the top of compose.yaml shows}
    CASSIO_MEMBERS: &members 127.0.0.1:9000,127.0.0.1:9001,127.0.0.1:9002
    CASSIO_CONTACT: *members
  # A node sizes its budgets by this limit. Without it, each would count on the whole machine.
  mem_limit: 1g
  stop_grace_period: 60s

x-health: &health
  interval: 2s
  timeout: 5s
  retries: 5
  start_period: 2m

services:
  # Holds the namespace and its ports, so that any node can stop without cutting off the others.
  network:
    image: cassiopeia
    pull_policy: never
    build: { context: ., dockerfile: packaging/Dockerfile, target: from-source }
    entrypoint: [sleep, infinity]
    init: true
    ports:
      - 127.0.0.1:9000:9000
      - 127.0.0.1:9001:9001
      - 127.0.0.1:9002:9002

  node1:
    <<: *node
    command: [node, --listen, "0.0.0.0:9000", --advertise, "127.0.0.1:9000"]
    volumes: ["node1:/data"]
    healthcheck: { <<: *health, test: [CMD, cassio-ready, "9000"] }

  node2:
    <<: *node
    command: [node, --listen, "0.0.0.0:9001", --advertise, "127.0.0.1:9001"]
    volumes: ["node2:/data"]
    healthcheck: { <<: *health, test: [CMD, cassio-ready, "9001"] }

  node3:
    <<: *node
    command: [node, --listen, "0.0.0.0:9002", --advertise, "127.0.0.1:9002"]
    volumes: ["node3:/data"]
    healthcheck: { <<: *health, test: [CMD, cassio-ready, "9002"] }

volumes:
  node1:
  node2:
  node3:
