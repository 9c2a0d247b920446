# Three Dure nodes on one host, with a password and mutual TLS between them.
# docs/operating/production-checklist.md explains how to create the three secret files.
name: dure

x-settings: &settings
  DURE_CLUSTER_NAME: dure
  DURE_MEMBERS: >-
    [{id: n1, host: n1, respPort: 6371, peerPort: 7371, httpPort: 8371},
     {id: n2, host: n2, respPort: 6371, peerPort: 7371, httpPort: 8371},
     {id: n3, host: n3, respPort: 6371, peerPort: 7371, httpPort: 8371}]
  DURE_PASSWORD_FILE: /run/secrets/password
  DURE_PEERS_AUTHORITY_FILE: /run/secrets/authority.crt
  DURE_PEERS_AUTHORITY_KEY_FILE: /run/secrets/authority.key

x-node: &node
  build: { context: ../.., dockerfile: deploy/Dockerfile }
  secrets: [password, authority.crt, authority.key]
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

# Nodes advertise the names n1 to n3, so Cluster and Sentinel clients must run on this network.
# The published ports serve plain clients on the host.
services:
  n1:
    <<: *node
    environment: { <<: *settings, DURE_NODE_ID: n1 }
    ports: ["127.0.0.1:6371:6371", "127.0.0.1:8371:8371"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    environment: { <<: *settings, DURE_NODE_ID: n2 }
    ports: ["127.0.0.1:6372:6371", "127.0.0.1:8372:8371"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    environment: { <<: *settings, DURE_NODE_ID: n3 }
    ports: ["127.0.0.1:6373:6371", "127.0.0.1:8373:8371"]
    volumes: ["n3:/data"]

volumes:
  n1:
  n2:
  n3:

# The nodes run as user 1000, which must be able to read these files.
secrets:
  password: { file: ./password }
  authority.crt: { file: ./authority.crt }
  authority.key: { file: ./authority.key }
