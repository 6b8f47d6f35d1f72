# A whole region in one container, for test suites and CI systems; scripts/image builds it. PROGRAMS is the image that
# scripts/docker describes, with all programs in it. They are copied last, so that a new build repeats no download.
ARG PROGRAMS=breakwater

# hadolint ignore=DL3006
FROM ${PROGRAMS} AS programs

FROM debian:bookworm-slim AS system
# These two layers are shared with PROGRAMS.
COPY scripts/docker/install-engines /usr/local/sbin/
RUN install-engines
# What init hooks and health checks call.
# hadolint ignore=DL3008
RUN apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends curl jq python3 python3-pip \
 && ln -s /usr/bin/python3 /usr/local/bin/python \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb

# Debian's aws CLI and boto3 ignore AWS_ENDPOINT_URL, so a hook would call the real AWS with them.
FROM system AS clients
# scripts/image adds the building machine's CA certificates, for a proxy in front of PyPI. They stay in this stage.
COPY packaging/image/requirements.txt packaging/image/*.crt /build/
RUN if [ -e /build/ca-certificates.crt ]; then export PIP_CERT=/build/ca-certificates.crt; fi \
 && pip install --quiet --disable-pip-version-check --no-cache-dir --target /clients --requirement /build/requirements.txt \
 && rm -r /clients/bin /clients/awscli/examples

FROM system
COPY --from=clients /clients /usr/local/lib/python3.11/dist-packages
# Open to any user that `docker run --user` names. No VOLUME: what is stored ends with the container.
RUN useradd --create-home breakwater \
 && install -d -m 1777 /var/lib/breakwater \
 && mkdir -p /etc/breakwater/init /usr/local/share/breakwater \
 && echo 'header = "X-Breakwater-Init-Hook: true"' >/usr/local/share/breakwater/.curlrc \
 && ln -s aws /usr/local/bin/awslocal
COPY --from=programs /usr/share/doc/breakwater /usr/share/doc/breakwater
COPY --from=programs /usr/local/bin /usr/local/bin
COPY packaging/image/aws packaging/image/run-region /usr/local/bin/
USER breakwater
# Huge pages would add 4 MB to each agent.
ENV MIMALLOC_ALLOW_THP=0 \
    BREAKWATER_ROOT=/var/lib/breakwater \
    AWS_CONFIG_FILE=/var/lib/breakwater/aws-config \
    AWS_SHARED_CREDENTIALS_FILE=/var/lib/breakwater/aws-credentials
# All services; DynamoDB also while no control node runs.
EXPOSE 4566 8000
# The start period ends with the first success. It is long because init hooks may take minutes.
HEALTHCHECK --interval=2s --timeout=5s --start-period=30m --retries=15 CMD ["breakwater", "status"]
ENTRYPOINT ["/usr/local/bin/run-region"]
CMD []
