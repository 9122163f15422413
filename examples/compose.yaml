# Three nodes for development, each a `ghostdb serve`, and their nodes file for programs on this machine. In a clone:
#
#   npm ci && npm run build
#   docker compose --file examples/compose.yaml up
#   printf '# ghostdb: replicas=500\n127.0.0.1:7991\n127.0.0.1:7992\n127.0.0.1:7993\n' > gdb.conf
#
# They keep values only in memory, and ask for no token, so their ports are published only on this machine.
# For production see deploy/compose.yaml.
x-node: &node
  image: node:26-slim
  init: true
  restart: unless-stopped
  volumes: ["..:/package:ro"]
  command: node /package/dist/cli/main.js serve --nodes 1 --host 0.0.0.0 --open --port 7991 --file /tmp/gdb.conf

services:
  node1:
    <<: *node
    ports: ["127.0.0.1:7991:7991"]
  node2:
    <<: *node
    ports: ["127.0.0.1:7992:7991"]
  node3:
    <<: *node
    ports: ["127.0.0.1:7993:7991"]
