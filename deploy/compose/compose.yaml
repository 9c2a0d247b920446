# Three Dure nodes on one host, with a generated password and mutual TLS between them:
#   docker compose up --detach --wait
#   docker compose exec n1 cat /secrets/password
name: dure

x-settings: &settings
  DURE_CLUSTER_NAME: dure
  DURE_MEMBERS: >-
    [{id: n1, host: n1, respPort: 6371, peerPort: 7371, httpPort: 8371},
     {id: n2, host: n2, respPort: 6371, peerPort: 7371, httpPort: 8371},
     {id: n3, host: n3, respPort: 6371, peerPort: 7371, httpPort: 8371}]
  DURE_PASSWORD_FILE: /secrets/password
  DURE_PEERS_AUTHORITY_FILE: /secrets/authority.crt
  DURE_PEERS_AUTHORITY_KEY_FILE: /secrets/authority.key

x-node: &node
  build: &build { context: ../.., dockerfile: deploy/Dockerfile }
  # The nodes must not wait for each other: none is ready until all three run.
  depends_on:
    secrets: { condition: service_completed_successfully }
  # Docker cannot restart by exit code. Delete the service of a node that you remove from the cluster.
  restart: unless-stopped
  # SIGTERM drains the node, which takes at most 8 s.
  stop_grace_period: 30s
  mem_limit: 2g
  ulimits:
    nofile: { soft: 65536, hard: 65536 }
  healthcheck:
    test:
      [CMD, node, -e, "fetch('http://127.0.0.1:8371/health/ready').then((r) => process.exit(r.ok ? 0 : 1))"]
    interval: 10s
    timeout: 5s
    start_period: 30s

services:
  # Fills the volume "secrets", and exits. Files of your own in this folder take precedence; user 1000 must be able to read them.
  secrets:
    build: *build
    network_mode: none
    entrypoint: [sh, -ec]
    command:
      - |
        for file in password authority.crt authority.key; do
          [ ! -e "/given/$$file" ] || install -m 600 "/given/$$file" /secrets/
        done
        dure config secrets /secrets
    volumes: ["secrets:/secrets", ".:/given:ro"]
  # Nodes advertise the names n1 to n3, so Cluster and Sentinel clients must run on this network.
  # The published ports serve plain clients on the host.
  n1:
    <<: *node
    environment: { <<: *settings, DURE_NODE_ID: n1 }
    ports: ["127.0.0.1:6371:6371", "127.0.0.1:8371:8371"]
    volumes: ["n1:/data", "secrets:/secrets:ro"]
  n2:
    <<: *node
    environment: { <<: *settings, DURE_NODE_ID: n2 }
    ports: ["127.0.0.1:6372:6371", "127.0.0.1:8372:8371"]
    volumes: ["n2:/data", "secrets:/secrets:ro"]
  n3:
    <<: *node
    environment: { <<: *settings, DURE_NODE_ID: n3 }
    ports: ["127.0.0.1:6373:6371", "127.0.0.1:8373:8371"]
    volumes: ["n3:/data", "secrets:/secrets:ro"]

volumes:
  n1:
  n2:
  n3:
  secrets:
