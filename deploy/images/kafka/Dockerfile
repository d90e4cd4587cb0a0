# A Kafka broker from the same jars as `atoll dev`, for machines that cannot pull apache/kafka. It takes the
# same environment variables, ports and volume, and runs as the same user. The build context is the
# repository.
FROM debian:bookworm-slim AS tools
RUN apt-get update \
  && DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends bzip2 ca-certificates curl p11-kit
COPY deploy/images/install-from-conda-forge.sh /tmp/
# The other dependencies of Java are for graphics, fonts, sound and printing.
RUN /tmp/install-from-conda-forge.sh /opt/tools --no-deps openjdk=25.0.2 maven=3.9.16 libgcc libstdcxx libzlib \
  # Maven trusts the certificates of the base image, for builds behind a corporate proxy.
  && trust extract --overwrite --format=java-cacerts --filter=ca-anchors --purpose=server-auth \
    /opt/tools/lib/jvm/lib/security/cacerts
COPY libs/devstack/servers/kafka/pom.xml /build/pom.xml
RUN PATH=/opt/tools/bin:$PATH MAVEN_OPTS=-XX:TieredStopAtLevel=1 \
  mvn -q -B -f /build/pom.xml dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory=/jars

FROM debian:bookworm-slim
RUN useradd --system --uid 1000 --user-group appuser \
  && install -d -o appuser -g appuser /var/lib/kafka/data
COPY --from=tools /opt/tools/lib /opt/tools/lib
ENV PATH=/opt/tools/lib/jvm/bin:$PATH
COPY --from=tools /jars /opt/kafka/libs
COPY deploy/images/kafka/entrypoint.sh /usr/local/bin/kafka-entrypoint
VOLUME /var/lib/kafka/data
USER appuser
EXPOSE 9092
ENTRYPOINT ["kafka-entrypoint"]
