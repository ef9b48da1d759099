# npm run binary && docker build -f packaging/Dockerfile -t cassiopeia .
#
# With `--target from-source`, Docker builds the executable too, so the host needs no Node.
FROM debian:bookworm-slim AS base
RUN apt-get update \
  && apt-get install -y --no-install-recommends libatomic1 \
  && rm -rf /var/lib/apt/lists/* \
  && install -d -m 700 -o 65532 -g 65532 /data

# The default is one node that programs on the same machine reach by the port that Docker publishes.
ENV CASSIO_DATA=/data \
  CASSIO_LISTEN=[::]:9000 \
  CASSIO_ADVERTISE=127.0.0.1:9000 \
  CASSIO_MEMBERS=127.0.0.1:9000

COPY --chmod=755 packaging/cassio-ready /usr/bin/cassio-ready

USER 65532:65532
VOLUME /data
EXPOSE 9000
ENTRYPOINT ["/usr/bin/cassio"]
CMD ["node"]

FROM node:20-bookworm AS build
WORKDIR /source
COPY . .
RUN npm ci --omit=dev && npm run binary

FROM base AS from-source
COPY --from=build /source/dist/cassio /usr/bin/cassio

FROM base AS prebuilt
# For other processors: npm run binary -- --platform linux-arm64
ARG EXECUTABLE=dist/cassio
COPY --chmod=755 ${EXECUTABLE} /usr/bin/cassio
