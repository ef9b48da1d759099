# npm run binary && docker build -f packaging/Dockerfile -t cassiopeia .
FROM debian:bookworm-slim
RUN apt-get update \
  && apt-get install -y --no-install-recommends libatomic1 \
  && rm -rf /var/lib/apt/lists/* \
  && install -d -m 700 -o 65532 -g 65532 /data

# The default is one node that programs on the same machine reach by the port that Docker publishes.
ENV CASSIO_DATA=/data \
  CASSIO_LISTEN=[::]:9000 \
  CASSIO_ADVERTISE=127.0.0.1:9000 \
  CASSIO_MEMBERS=127.0.0.1:9000

# For other processors: npm run binary -- --platform linux-arm64
ARG EXECUTABLE=dist/cassio
COPY --chmod=755 ${EXECUTABLE} /usr/bin/cassio

USER 65532:65532
VOLUME /data
EXPOSE 9000
ENTRYPOINT ["/usr/bin/cassio"]
CMD ["node"]
