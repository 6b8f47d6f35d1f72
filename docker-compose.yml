# A region as containers, one host a container: `docker compose up` or docker-compose 1.29. Then
# `scripts/up --docker` writes the AWS profile; status and chaos take --docker too.
#
# BREAKWATER_PORT and BREAKWATER_DYNAMODB_PORT choose other published ports of 127.0.0.1.
#
# `scripts/node add ZONE --docker` creates containers like those of x-host: see cluster/launcher/src/containers.rs.
#
# Every host is on the backbone, where its address is fixed (by cluster/launcher/src/hosts.rs, which writes it into
# settings and certificates), and on its zone's network. Names stand in extra_hosts: Docker's own resolver forgets a container that isn't
# running, and a node must be able to start while another is dead.

version: "3.7"

x-host: &host
  image: ${BREAKWATER_IMAGE:-breakwater}
  depends_on:
    init:
      condition: service_completed_successfully
  stop_grace_period: 12s
  # For the address of the instance metadata service, in the container's own network namespace.
  cap_add: [NET_ADMIN]
  environment: &environment
    # Systems Manager may run commands in the containers, and their agents may read the package sources for Inspector.
    BREAKWATER_HOST_COMMANDS: "true"
    BREAKWATER_HOST_APT: "true"
  extra_hosts: &names
    - "edge:172.29.0.10"
    - "control-node-a1:172.29.1.11"
    - "control-node-b1:172.29.2.11"
    - "control-node-c1:172.29.3.11"
    - "dynamo-node-a1:172.29.1.21"
    - "dynamo-node-b1:172.29.2.21"
    - "dynamo-node-c1:172.29.3.21"
    - "kms-node-a1:172.29.1.31"
    - "kms-node-b1:172.29.2.31"
    - "kms-node-c1:172.29.3.31"
    - "sql-node-a1:172.29.1.41"
    - "sql-node-b1:172.29.2.41"
    - "sql-node-c1:172.29.3.41"
    - "dax-node-a1:172.29.1.51"
    - "dax-node-b1:172.29.2.51"
    - "dax-node-c1:172.29.3.51"
    - "cache-node-a1:172.29.1.61"
    - "cache-node-b1:172.29.2.61"
    - "cache-node-c1:172.29.3.61"
    - "compute-node-a1:172.29.1.71"
    - "compute-node-b1:172.29.2.71"
    - "compute-node-c1:172.29.3.71"

x-control-host: &control-host
  <<: *host
  environment:
    <<: *environment
    # Public addresses of instances are on the backbone, which this machine reaches.
    BREAKWATER_PUBLIC_ADDRESSES: 172.29.128.1

x-sql-host: &sql-host
  <<: *host
  # An encrypted database is a FUSE mount in a namespace of its own. Its server runs without these rights. If they are removed,
  # only encrypted instances are refused.
  cap_add: [NET_ADMIN, SYS_ADMIN]
  # Docker's default AppArmor profile refuses mount.
  security_opt: [apparmor=unconfined]
  device_cgroup_rules: ["c 10:229 rwm"]
  entrypoint: ["/bin/sh", "-c"]
  command:
    - |
      mknod -m 600 /dev/fuse c 10 229
      exec host-agent --config /var/lib/breakwater/agent.toml

x-compute-host: &compute-host
  <<: *host
  # Instances have namespaces, mounts and cgroups of their own, and their volumes are loop devices. With these rights, root in
  # the container, but not root in an instance, can become root of the machine. Without them the region works, except for
  # RunInstances.
  cap_add: [NET_ADMIN, SYS_ADMIN]
  # Docker's default profiles refuse pivot_root and mount.
  security_opt: [seccomp=unconfined, apparmor=unconfined]
  # Loop devices, loop-control, fuse and tun. Unlike `devices`, rules also work on a machine that lacks one of them.
  device_cgroup_rules: ["b 7:* rwm", "c 10:237 rwm", "c 10:229 rwm", "c 10:200 rwm"]
  entrypoint: ["/bin/sh", "-c"]
  command:
    - |
      mkdir -p /dev/net
      mknod -m 600 /dev/loop-control c 10 237
      mknod -m 666 /dev/fuse c 10 229
      mknod -m 666 /dev/net/tun c 10 200
      exec host-agent --config /var/lib/breakwater/agent.toml

services:
  init:
    image: ${BREAKWATER_IMAGE:-breakwater}
    build:
      context: .
      # scripts/docker/Dockerfile.host takes binaries that were built on this machine.
      dockerfile: ${BREAKWATER_DOCKERFILE:-scripts/docker/Dockerfile}
    network_mode: none
    entrypoint: ["/bin/sh", "-ec"]
    # A region's identity belongs to its stored data: that of local processes isn't taken over.
    command:
      - |
        region=/region/breakwater
        if [ -e "$$region/initialised" ] && [ ! -e "$$region/containers" ]; then
          echo "$$region belongs to a region of local processes: scripts/down --wipe removes it" >&2
          exit 1
        fi
        mkdir -p "$$region"
        touch "$$region/containers"
        breakwater --root /region --name breakwater init --host-dir /var/lib/breakwater
    volumes:
      - ${BREAKWATER_ROOT:-./.region}:/region

  edge:
    <<: *host
    container_name: breakwater-edge
    hostname: edge
    environment:
      <<: *environment
      # The DNS names of load balancers are addresses on the backbone, which the edge adds to its interface.
      BREAKWATER_ASSIGN_NAMES: "true"
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/edge:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.0.10
    ports:
      - "127.0.0.1:${BREAKWATER_PORT:-4566}:4566"
      - "127.0.0.1:${BREAKWATER_DYNAMODB_PORT:-8000}:8000"

  control-node-a1:
    <<: *control-host
    container_name: breakwater-control-node-a1
    hostname: control-node-a1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/control-node-a1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.1.11
      zone-a:

  control-node-b1:
    <<: *control-host
    container_name: breakwater-control-node-b1
    hostname: control-node-b1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/control-node-b1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.2.11
      zone-b:

  control-node-c1:
    <<: *control-host
    container_name: breakwater-control-node-c1
    hostname: control-node-c1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/control-node-c1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.3.11
      zone-c:

  dynamo-node-a1:
    <<: *host
    container_name: breakwater-dynamo-node-a1
    hostname: dynamo-node-a1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/dynamo-node-a1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.1.21
      zone-a:

  dynamo-node-b1:
    <<: *host
    container_name: breakwater-dynamo-node-b1
    hostname: dynamo-node-b1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/dynamo-node-b1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.2.21
      zone-b:

  dynamo-node-c1:
    <<: *host
    container_name: breakwater-dynamo-node-c1
    hostname: dynamo-node-c1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/dynamo-node-c1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.3.21
      zone-c:

  kms-node-a1:
    <<: *host
    container_name: breakwater-kms-node-a1
    hostname: kms-node-a1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/kms-node-a1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.1.31
      zone-a:

  kms-node-b1:
    <<: *host
    container_name: breakwater-kms-node-b1
    hostname: kms-node-b1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/kms-node-b1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.2.31
      zone-b:

  kms-node-c1:
    <<: *host
    container_name: breakwater-kms-node-c1
    hostname: kms-node-c1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/kms-node-c1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.3.31
      zone-c:

  sql-node-a1:
    <<: *sql-host
    container_name: breakwater-sql-node-a1
    hostname: sql-node-a1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/sql-node-a1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.1.41
      zone-a:

  sql-node-b1:
    <<: *sql-host
    container_name: breakwater-sql-node-b1
    hostname: sql-node-b1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/sql-node-b1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.2.41
      zone-b:

  sql-node-c1:
    <<: *sql-host
    container_name: breakwater-sql-node-c1
    hostname: sql-node-c1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/sql-node-c1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.3.41
      zone-c:

  dax-node-a1:
    <<: *host
    container_name: breakwater-dax-node-a1
    hostname: dax-node-a1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/dax-node-a1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.1.51
      zone-a:

  dax-node-b1:
    <<: *host
    container_name: breakwater-dax-node-b1
    hostname: dax-node-b1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/dax-node-b1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.2.51
      zone-b:

  dax-node-c1:
    <<: *host
    container_name: breakwater-dax-node-c1
    hostname: dax-node-c1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/dax-node-c1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.3.51
      zone-c:

  cache-node-a1:
    <<: *host
    container_name: breakwater-cache-node-a1
    hostname: cache-node-a1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/cache-node-a1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.1.61
      zone-a:

  cache-node-b1:
    <<: *host
    container_name: breakwater-cache-node-b1
    hostname: cache-node-b1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/cache-node-b1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.2.61
      zone-b:

  cache-node-c1:
    <<: *host
    container_name: breakwater-cache-node-c1
    hostname: cache-node-c1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/cache-node-c1:/var/lib/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.3.61
      zone-c:

  compute-node-a1:
    <<: *compute-host
    container_name: breakwater-compute-node-a1
    hostname: compute-node-a1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/compute-node-a1:/var/lib/breakwater
      - ${BREAKWATER_ROOT:-./.region}/cache:/var/cache/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.1.71
      zone-a:

  compute-node-b1:
    <<: *compute-host
    container_name: breakwater-compute-node-b1
    hostname: compute-node-b1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/compute-node-b1:/var/lib/breakwater
      - ${BREAKWATER_ROOT:-./.region}/cache:/var/cache/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.2.71
      zone-b:

  compute-node-c1:
    <<: *compute-host
    container_name: breakwater-compute-node-c1
    hostname: compute-node-c1
    volumes:
      - ${BREAKWATER_ROOT:-./.region}/breakwater/hosts/compute-node-c1:/var/lib/breakwater
      - ${BREAKWATER_ROOT:-./.region}/cache:/var/cache/breakwater
    networks:
      backbone:
        ipv4_address: 172.29.3.71
      zone-c:

  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: [observability]
    volumes:
      - ./scripts/observability/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ${BREAKWATER_ROOT:-./.region}/breakwater/prometheus:/etc/prometheus/targets:ro
    extra_hosts: *names
    networks:
      backbone:
        ipv4_address: 172.29.0.90
    ports:
      - "127.0.0.1:9090:9090"

  grafana:
    image: grafana/grafana:12.1.0
    profiles: [observability]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
    volumes:
      - ./scripts/observability/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./scripts/observability/grafana/dashboards:/var/lib/grafana/dashboards:ro
    networks:
      backbone:
        ipv4_address: 172.29.0.91
    ports:
      - "127.0.0.1:3000:3000"

networks:
  backbone:
    name: breakwater_backbone
    ipam:
      config:
        - subnet: 172.29.0.0/16
  zone-a:
    name: breakwater_zone-a
    internal: true
  zone-b:
    name: breakwater_zone-b
    internal: true
  zone-c:
    name: breakwater_zone-c
    internal: true
