# Sourced by the scripts: where we are, and what a fresh machine lacks.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
export PATH="$HOME/.cargo/bin:$PATH"
target="${CARGO_TARGET_DIR:-$here/target}"
# BREAKWATER_PREBUILT names a folder of binaries that are used as they are: nothing is compiled.
bin="${BREAKWATER_PREBUILT:-$target/release}"
export BREAKWATER_ROOT="${BREAKWATER_ROOT:-$here/.region}"
# Commands that messages suggest are those of the scripts.
export BREAKWATER_SCRIPTS=scripts

say() { printf '%s\n' "$*" >&2; }

# Prints the comment at the top of the script as its help.
help_if_asked() {
  for word in "$@"; do
    case "$word" in
      -h | --help)
        sed -n '/^# shellcheck /d; 2,/^[^#]/{s/^# \{0,1\}//p}' "$0"
        exit 0
        ;;
    esac
  done
}

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

# Asks for a password only on a terminal.
can_be_root() {
  [ "$(id -u)" = 0 ] || { command -v sudo >/dev/null && { sudo -n true 2>/dev/null || { [ -t 0 ] && sudo true; }; }; }
}

# apt-get fails at once if another one is running, and has no option to wait for the lock of its lists. Ours are serialized by
# a lock on this file; the loop is for others, such as automatic updates.
apt_get() {
  local errors status has_waited='' deadline=$((SECONDS + 600))
  while true; do
    status=0
    { errors=$(as_root flock --close "$here/scripts/lib/common.sh" \
      env DEBIAN_FRONTEND=noninteractive LC_ALL=C apt-get -y -qq "$@" 2>&1 >&3 3>&-) || status=$?; } 3>&1
    [[ $status != 0 && $errors == *"Could not get lock"* && $SECONDS -lt $deadline ]] || break
    [ -n "$has_waited" ] || say "another program is installing or updating packages: waiting for up to ten minutes"
    has_waited=1
    sleep 2
  done
  [ -z "$errors" ] || say "$errors"
  return $status
}

# Installs Debian packages that are missing.
need_packages() {
  local package missing=()
  for package in "$@"; do
    dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
  done
  [ ${#missing[@]} -eq 0 ] && return 0
  command -v apt-get >/dev/null || { say "please install: ${missing[*]}"; exit 1; }
  say "installing ${missing[*]}"
  # `set -e` doesn't apply inside a caller's `$(…)` or `||`.
  apt_get update || exit
  apt_get install "${missing[@]}" >/dev/null || exit
}

# Installs packages without starting or enabling their system services. $1: what doesn't work without them. Fails, with a
# message that names the packages, if they can't be installed.
install_without_services() {
  local reason missing=("${@:2}")
  [ ${#missing[@]} -gt 0 ] || return 0
  if [ -n "${BREAKWATER_NO_ENGINES:-}" ]; then
    reason="BREAKWATER_NO_ENGINES is set"
  elif ! command -v apt-get >/dev/null; then
    reason="this system has no apt-get"
  else
    say "installing ${missing[*]}, without their system services"
    if ! can_be_root; then
      reason="installing needs root or sudo"
    else
      # One unreachable source fails the update, although the others may have the packages.
      apt_get update || true
      apt_get install --no-install-recommends --no-remove \
        -o "DPkg::Path=$here/scripts/lib/without-services:/usr/sbin:/usr/bin:/sbin:/bin" "${missing[@]}" >/dev/null && return 0
      reason="apt-get failed"
    fi
  fi
  say "not installed: ${missing[*]} ($reason). $1 until they are installed."
  return 1
}

# MariaDB's packages conflict with MySQL's and replace their configuration, so they are never installed beside them.
need_mariadb() {
  local pair missing=() mysql
  for pair in sbin/mariadbd:mariadb-server-core bin/mariadb-backup:mariadb-backup bin/mariadb-binlog:mariadb-client; do
    [ -x "/usr/${pair%:*}" ] || missing+=("${pair#*:}")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  mysql=$(dpkg-query -W -f='${db:Status-Status} ${Package}\n' 2>/dev/null |
    sed -nE 's/^installed ((mysql|percona)-(.*-)?(server|client).*)/\1/p' | paste -sd' ') || true
  if [ -n "$mysql" ]; then
    say "not installed: ${missing[*]} (they conflict with $mysql). MariaDB databases can't be created."
    return 0
  fi
  install_without_services "MariaDB databases can't be created" "${missing[@]}"
}

# Installs PostgreSQL, MariaDB, Redis and memcached where nodes don't find them. Nodes start servers of their own.
need_engines() {
  local missing=() status=0
  compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || missing+=(postgresql)
  [ -x /usr/bin/redis-server ] || [ -x /usr/bin/valkey-server ] || missing+=(redis-server)
  [ -x /usr/bin/memcached ] || missing+=(memcached)
  install_without_services "Databases and caches of these engines can't be created" "${missing[@]}" || status=1
  # Separately, because some systems lack these packages, and apt-get would then install none of the others.
  need_mariadb || status=1
  return $status
}

# Unpacks MariaDB into the folder $1, whose `usr` is then its prefix. Only its libraries are installed, so it works beside MySQL.
unpack_mariadb() (
  local packages=(mariadb-server-core mariadb-backup mariadb-client mariadb-client-core) libraries file
  apt_get update || true
  mapfile -t libraries < <(LC_ALL=C apt-cache depends "${packages[@]}" |
    sed -nE '/libmariadb|-perl$/d; s/^ *Depends: (lib[^ ]+)$/\1/p' | sort -u)
  apt_get install --no-install-recommends --no-remove --no-upgrade "${libraries[@]}" >/dev/null || return
  mkdir -p "$1" && cd "$1" && apt-get -qq download "${packages[@]}" || return
  for file in *.deb; do
    dpkg-deb --extract "$file" . && rm "$file" || return
  done
)

# Installs the programs with which compute-nodes run EC2 instances and load balancers.
need_instance_programs() {
  local pair missing=()
  for pair in nft:nftables ip:iproute2 newuidmap:uidmap mke2fs:e2fsprogs mkfs.btrfs:btrfs-progs mkfs.xfs:xfsprogs \
    fusermount3:fuse3 fuse2fs:fuse2fs mmdebstrap:mmdebstrap haproxy:haproxy; do
    PATH="$PATH:/usr/sbin:/sbin" command -v "${pair%:*}" >/dev/null || missing+=("${pair#*:}")
  done
  [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || missing+=(debian-archive-keyring)
  install_without_services "EC2 instances and load balancers may not start" "${missing[@]}"
}

# Compiler, linker and Rust.
need_rust() {
  # Other systems have other packages: there, the programs are enough.
  if ! command -v apt-get >/dev/null && command -v cc >/dev/null && command -v cargo >/dev/null; then return 0; fi
  need_packages gcc libc6-dev curl ca-certificates
  if ! command -v cargo >/dev/null; then
    say "installing Rust"
    curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y --default-toolchain none >/dev/null
  fi
}

# Copies Cargo's output, and puts a count and the elapsed time before each package. $1: the number of packages.
number_packages() {
  local line count=0 started=$SECONDS
  while IFS= read -r line; do
    if [[ $line == *Compiling* ]]; then
      printf '[%3d/%d, %2d:%02d]' $((++count)) "$1" $(((SECONDS - started) / 60)) $(((SECONDS - started) % 60))
    fi
    printf '%s\n' "$line"
  done
}

# The arguments select packages.
build() (
  [ -z "${BREAKWATER_PREBUILT:-}" ] || return 0
  need_rust
  cd "$here"
  if [ -x "$bin/breakwater" ]; then
    cargo build --release "$@"
    return
  fi
  # docs/development/testing.md has the measurement. More than eight cores gain little, because packages wait for each other.
  local cpu_minutes=20 cores packages
  cores=$(nproc)
  say "The first build takes about $((cpu_minutes / (cores < 8 ? cores : 8) + 1)) minutes here (cores: $cores). Later starts take seconds."
  # On a terminal, Cargo draws a progress bar.
  if [ -t 2 ]; then
    cargo build --release "$@"
  else
    packages=$(cargo tree --quiet --edges=normal,build --prefix=none "$@" | cut -d' ' -f1,2 | sort -u | wc -l)
    cargo build --release "$@" 2>&1 | number_packages "$packages" >&2
  fi
)

nodes() { echo --package=breakwater; }
# What runs on hosts, beside breakwater itself.
# shellcheck disable=SC2034
programs=(host-agent edge-node control-node dynamo-node kms-node sql-node dax-node cache-node compute-node blob-node)

# Adds the packages that the file $1 of tests/clients lists to .venv, unless it has them. Concurrent callers wait.
need_in_venv() (
  exec 8<"$here/tests/clients/requirements.txt"
  flock 8
  cmp -s "$here/tests/clients/$1" "$venv/$1" && return 0
  python3 -c 'import ensurepip' 2>/dev/null || need_packages python3 python3-venv
  say "installing the packages of tests/clients/$1 into .venv"
  [ -x "$venv/bin/pip" ] || python3 -m venv "$venv"
  "$venv/bin/pip" install -q --disable-pip-version-check -r "$here/tests/clients/$1"
  cp "$here/tests/clients/$1" "$venv"
)

# A virtual environment with the official Python clients, pytest and the linters.
need_python_clients() {
  venv="$here/.venv"
  need_in_venv requirements.txt
}

# The frameworks and peers that no smoke test needs.
need_more_python_clients() {
  need_python_clients
  need_in_venv more-requirements.txt
}

# Creates the virtual environment $1 with the packages that the file $2 lists, unless it has them. Concurrent callers wait.
need_python_tools() (
  mkdir -p "$(dirname "$1")"
  exec 8>"$1.lock"
  flock 8
  cmp -s "$2" "$1/requirements.txt" && return 0
  python3 -c 'import ensurepip' 2>/dev/null || need_packages python3 python3-venv
  say "installing the packages of $2 into $1"
  python3 -m venv --clear "$1"
  "$1/bin/pip" install -q --disable-pip-version-check -r "$2" >&2
  cp "$2" "$1/requirements.txt"
)
