# A three-node cluster on one machine, to try VikDB. Unless there is an image called vikdb, it is compiled first.
#
#     docker compose up --wait
#     curl http://localhost:8080/cluster/status        # also at 8082 and 8084
#     docker compose exec node1 vikdb status
name: vikdb

x-node: &node
  image: vikdb
  pull_policy: never
  depends_on:
    secret:
      condition: service_completed_successfully
  restart: unless-stopped
  stop_grace_period: 20s

x-settings:
  # With VIKDB_START=JOIN, empty nodes never found a cluster. Set that for a recovery: see docs/disaster-recovery.md.
  - &members VIKDB_FLAG_${VIKDB_START:-CLUSTER}=node1:8081,node2:8081,node3:8081
  - &secret VIKDB_FLAG_CLUSTER_SECRET_FILE=/etc/vikdb/cluster.secret
  # External clients cannot resolve the nodes' names, so they cannot be redirected.
  - &forwarding VIKDB_FLAG_FORWARD_WRITES=true

services:
  # Generates the cluster secret on the first run.
  secret:
    image: vikdb
    pull_policy: never
    build:
      context: ..
      dockerfile: deploy/Containerfile
      target: compiled
    entrypoint:
      - sh
      - -ec
      - |
        umask 077
        test -s cluster.secret || vikdb secret >cluster.secret
    working_dir: /etc/vikdb
    volumes: [secret:/etc/vikdb]

  node1:
    <<: *node
    environment:
      - *members
      - *secret
      - *forwarding
      - VIKDB_FLAG_NODE_ID=node1
      - VIKDB_FLAG_ADVERTISE_REPLICATION=node1:8081
    ports: ["127.0.0.1:8080:8080"]
    volumes: [data1:/var/lib/vikdb, secret:/etc/vikdb:ro]

  node2:
    <<: *node
    environment:
      - *members
      - *secret
      - *forwarding
      - VIKDB_FLAG_NODE_ID=node2
      - VIKDB_FLAG_ADVERTISE_REPLICATION=node2:8081
    ports: ["127.0.0.1:8082:8080"]
    volumes: [data2:/var/lib/vikdb, secret:/etc/vikdb:ro]

  node3:
    <<: *node
    environment:
      - *members
      - *secret
      - *forwarding
      - VIKDB_FLAG_NODE_ID=node3
      - VIKDB_FLAG_ADVERTISE_REPLICATION=node3:8081
    ports: ["127.0.0.1:8084:8080"]
    volumes: [data3:/var/lib/vikdb, secret:/etc/vikdb:ro]

volumes:
  secret:
  data1:
  data2:
  data3:
