# A node of GhostDB. In a clone:
#
#   npm ci && npm pack --pack-destination examples/deploy
#   docker build --tag ghostdb:0.14.0 examples/deploy
FROM node:26-slim
ARG VERSION=0.14.0
COPY effect-ghostdb-$VERSION.tgz /tmp/package.tgz
RUN npm install --global /tmp/package.tgz
RUN mkdir --mode 0700 /data && chown node /data
USER node
VOLUME /data
EXPOSE 7991
# With --cert, nodes do not speak HTTP: docker run --no-healthcheck
HEALTHCHECK --interval=10s CMD ["node", "-e", "fetch('http://127.0.0.1:7991/health').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"]
# Saving the entries may take longer than the 10 seconds that Docker waits: docker run --stop-timeout 120
STOPSIGNAL SIGTERM
# The node does not start without a token. Options that follow the image's name are added:
#   docker run --env GHOSTDB_TOKEN ghostdb:0.14.0 --memory 4g
ENTRYPOINT ["ghostdb", "serve", "--nodes", "1", "--host", "0.0.0.0", "--data", "/data"]
