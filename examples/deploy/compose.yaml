# Three nodes that keep their entries, for programs in the same network. Their nodes file is
#
#   # ghostdb: replicas=500
#   node1
#   node2
#   node3
#
# In a clone:
#
#   npm ci && npm pack --pack-destination examples/deploy
#   cd examples/deploy
#   test -e .env || (umask 077 && echo "GHOSTDB_TOKEN=$(openssl rand -hex 24)" > .env)
#   docker compose up --detach
#
# Each later command of Compose reads the token from .env. Give it to your programs with `env_file: .env`.
x-node: &node
  build: .
  command: --memory 1g
  environment:
    GHOSTDB_TOKEN: ${GHOSTDB_TOKEN:?is what clients must send}
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  # The last snapshot takes up to 100 seconds.
  stop_grace_period: 2m
  # 256 MiB and an eighth more than --memory.
  mem_limit: 1408m

services:
  node1:
    <<: *node
    volumes: ["node1:/data"]
  node2:
    <<: *node
    volumes: ["node2:/data"]
  node3:
    <<: *node
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
