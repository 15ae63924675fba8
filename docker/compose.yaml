# Three nodes and the client. This needs only Docker.
#   docker compose --file docker/compose.yaml up          (Ctrl-C stops; down removes; down --volumes data too)
#   docker compose --file docker/compose.yaml exec client cltraft status
# The nodes have the names that they have in Kubernetes, raft-N.raft-service, and are on 127.0.0.1:6000 to 6002.
# Redis clients find a master on each of 127.0.0.1:6379 to 6381, and sentinels on 26379 to 26381.
# http://127.0.0.1:6100/ shows the cluster.
name: raftkv

x-container: &container
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: on-failure

x-node: &node
  <<: *container
  image: localhost:5001/servidor:latest
  build:
    context: ..
    dockerfile: docker/Dockerfile
    target: server
  # Time to transfer leadership, even with a slow disk.
  stop_grace_period: 30s

services:
  raft-0:
    <<: *node
    command: [raft-0]
    environment: &environment
      MISUBDOMINIODNS: raft-service
      RAFTKV_DATA_DIR: /data/node
      # Published ports reach a node from the network's gateway. They are published only on 127.0.0.1.
      RAFTKV_PROTECTED_MODE: "no"
      RAFTKV_HTTP_KEYS: "on"
      RAFTKV_STANDALONE_PORT: "6379"
      RAFTKV_SENTINEL_PORT: "26379"
    volumes: ["raft-0:/data"]
    ports: ["127.0.0.1:6000:6000", "127.0.0.1:6100:6100", "127.0.0.1:6379:6379", "127.0.0.1:26379:26379"]
    networks: {raftkv: {aliases: [raft-0.raft-service]}}
  raft-1:
    <<: *node
    command: [raft-1]
    environment: *environment
    volumes: ["raft-1:/data"]
    ports: ["127.0.0.1:6001:6000", "127.0.0.1:6101:6100", "127.0.0.1:6380:6379", "127.0.0.1:26380:26379"]
    networks: {raftkv: {aliases: [raft-1.raft-service]}}
  raft-2:
    <<: *node
    command: [raft-2]
    environment: *environment
    volumes: ["raft-2:/data"]
    ports: ["127.0.0.1:6002:6000", "127.0.0.1:6102:6100", "127.0.0.1:6381:6379", "127.0.0.1:26381:26379"]
    networks: {raftkv: {aliases: [raft-2.raft-service]}}
  client:
    <<: *container
    image: localhost:5001/cliente:latest
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: client
    environment:
      MISUBDOMINIODNS: raft-service
      LANG: ${LANG:-}
    networks: [raftkv]

networks:
  raftkv: {}

volumes:
  raft-0:
  raft-1:
  raft-2:
