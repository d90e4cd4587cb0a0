# The service of one region, and `atoll` for its operators. The image has no settings and no default schema:
# mount them, and add `--settings FILE` (docs/operating/deployment.md). Only docker-compose.yml selects the
# schema in /app/example.
FROM debian:bookworm-slim AS tools
RUN apt-get update \
  && DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends bzip2 ca-certificates curl \
  && rm -rf /var/lib/apt/lists/*
COPY deploy/images/install-from-conda-forge.sh /tmp/images/
COPY deploy/images/region /tmp/images/region
RUN /tmp/images/region/install-node.sh /opt/tools \
  # What running needs: the program, and the libraries that it finds in ../lib.
  && mkdir -p /opt/node/bin /opt/node/lib \
  && cp /opt/tools/bin/node /opt/node/bin/ \
  && cp -P /opt/tools/lib/*.so.* /opt/node/lib/ \
  # Their licences, and their versions for scanners of images.
  && cp -r /opt/tools/licenses /opt/tools/conda-meta /opt/node/
# Certificates of the base image, for builds behind a corporate proxy.
ENV NODE_EXTRA_CA_CERTS=/etc/ssl/certs/ca-certificates.crt PATH=/opt/tools/bin:$PATH
WORKDIR /build

# Only the manifests, so that changed sources do not cause packages to be installed again.
FROM tools AS manifests
COPY . .
RUN find . -type f ! -name package.json ! -name package-lock.json ! -name .npmrc -delete && find . -type d -empty -delete

# /build gets the packages that go into the bundle, and /app those that the bundle loads.
FROM tools AS build
COPY --from=manifests /build ./
RUN cp -r /build /app \
  && npm ci --ignore-scripts --workspace @atoll/region --workspace @atoll/cli \
  && cd /app \
  && npm pkg delete devDependencies --workspace @atoll/region \
  && npm ci --ignore-scripts --omit=optional --prefer-offline --workspace @atoll/region \
  && rm -r package.json package-lock.json test apps/console apps/demo
COPY . .
RUN node scripts/build-region.mjs \
  && node scripts/build-image-cli.mjs \
  && node_modules/.bin/rolldown apps/demo/tour/atoll.config.ts --no-tsconfig --platform node --external @atoll/schema --minify \
    --file /app/example/atoll.config.mjs \
  && chmod +x apps/cli/dist/image-bundle/atoll.js \
  && rm -f apps/region/dist/bundle/*.map apps/region/dist/bundle/memory* \
  && cp -r --parents LICENSE apps/region/dist/bundle apps/cli/dist/image-bundle libs/api/proto /app

FROM debian:bookworm-slim
COPY --from=tools /opt/node /opt/node
ENV PATH=/opt/node/bin:$PATH \
  NODE_ENV=production \
  UV_THREADPOOL_SIZE=64 \
  ATOLL_HTTP=0.0.0.0:7410 \
  ATOLL_GRPC=0.0.0.0:7420
EXPOSE 7410 7420
HEALTHCHECK --interval=2s --timeout=3s --start-period=60s \
  CMD ["node", "/app/apps/region/dist/bundle/health-check.js"]
# The options of apps/region/config/collector-options.ts.
ENTRYPOINT ["node", "--no-allocation-site-pretenuring", "--heap-growing-percent=300", "--max-semi-space-size=16", \
  "/app/apps/region/dist/bundle/main.js"]
WORKDIR /app
COPY --from=build /app ./
# Fills Node's compile cache. Node keeps one for each user and each set of V8 options, so both are those of
# the region. Afterwards it is read-only.
RUN useradd --system --uid 990 --user-group atoll \
  && ln -s /app/apps/cli/dist/image-bundle/atoll.js /usr/local/bin/atoll \
  && cd apps/region/dist/bundle \
  && install -d -o atoll compile-cache \
  && NODE_COMPILE_CACHE=$PWD/compile-cache setpriv --reuid atoll --regid atoll --clear-groups \
    node --no-allocation-site-pretenuring --heap-growing-percent=300 --max-semi-space-size=16 \
    --import ./start-region.js --import ./platformatic-driver.js --eval '' \
  && chown -R root:root compile-cache && chmod -R a+rX compile-cache
USER atoll
