# Sourced after common.sh by tests that need Docker: an engine, and the image that others are made from.
# shellcheck shell=bash

# Of the engine that need_docker has started, for whoever is to end it.
docker_pid=''

# Starts Docker where it doesn't run, and installs it too where root asks. The engine's log goes to the folder $1.
need_docker() {
  docker info >/dev/null 2>&1 && return 0
  [ "$(id -u)" = 0 ] || { say "Docker can't be reached, and only root can start it"; return 1; }
  (need_packages docker.io docker-compose) || return 1
  dockerd >>"$1/dockerd.log" 2>&1 &
  docker_pid=$!
  for _ in $(seq 150); do
    docker info >/dev/null 2>&1 && return 0
    kill -0 "$docker_pid" 2>/dev/null || break
    sleep 0.2
  done
  say "dockerd doesn't come up:"
  tail -n 5 "$1/dockerd.log" >&2
  return 1
}

# Restarts the engine that need_docker started. Fails if it didn't start one.
restart_docker() {
  [ -n "$docker_pid" ] || return 1
  say "restarting Docker"
  kill "$docker_pid"
  wait "$docker_pid" || true
  docker_pid=''
  need_docker "$1"
}

# Prints the path of an archive with a minimal Debian, which is made once and kept beside what is built.
debian_archive() (
  # shellcheck disable=SC2154
  local archive="$target/debian-bookworm.tar" folder
  mkdir -p "$target"
  # The tests of the package and of the image may ask at the same time. The lock ends with this subshell.
  exec 8>"$archive.lock"
  flock 8
  if [ ! -e "$archive" ]; then
    need_packages debootstrap
    say "making a minimal Debian with debootstrap"
    folder=$(mktemp -d)
    debootstrap --variant=minbase bookworm "$folder/root" >"$folder/log" || { tail -n 5 "$folder/log" >&2; return 1; }
    tar -C "$folder/root" --exclude='./var/cache/apt/archives/*.deb' --exclude='./var/lib/apt/lists/*' -cf "$archive.part" . || return 1
    mv "$archive.part" "$archive"
    rm -rf "$folder"
  fi
  echo "$archive"
)

# Debian's image, or the same made here where none can be fetched.
need_base_image() {
  docker image inspect debian:bookworm-slim >/dev/null 2>&1 && return 0
  timeout 60 docker pull -q debian:bookworm-slim >/dev/null 2>&1 && return 0
  local archive
  archive=$(debian_archive) || return 1
  docker import - debian:bookworm-slim <"$archive" >/dev/null
}
