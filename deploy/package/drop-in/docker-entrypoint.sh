#!/bin/sh
# The entrypoint of the drop-in image; docs/reference/compatibility.md lists its conventions. It also runs on Alpine,
# so it may use only BusyBox, dumb-init and su-exec. It must never print VAULT_LOCAL_CONFIG.
set -eu

# Process 1 must forward signals and reap orphans.
[ $$ != 1 ] || exec dumb-init /bin/sh "$0" "$@"

log() {
  echo "docker-entrypoint.sh: $*" >&2
}

fail() {
  log "$@"
  exit 1
}

is_root() {
  [ "$(id -u)" = 0 ]
}

# Prints a URL with its host replaced by an interface's IPv4 address. Arguments: interface, URL.
interface_url() {
  address=$(ip -o -4 address show dev "$1" | awk '{ sub("/.*", "", $4); print $4; exit }')
  [ -n "$address" ] || fail "failed to advertise the interface $1: it has no IPv4 address"
  echo "$2" | sed -E "s#://(\[[^]]*\]|[^:/]*)#://$address#"
}

advertise_addresses() {
  if [ -n "${VAULT_REDIRECT_INTERFACE:-}" ]; then
    VAULT_REDIRECT_ADDR=$(interface_url "$VAULT_REDIRECT_INTERFACE" "${VAULT_REDIRECT_ADDR:-http://host:8200}")
  fi

  if [ -n "${VAULT_REDIRECT_ADDR:-}" ]; then
    export VAULT_API_ADDR="${VAULT_API_ADDR:-$VAULT_REDIRECT_ADDR}"
  fi

  if [ -n "${VAULT_CLUSTER_INTERFACE:-}" ]; then
    VAULT_CLUSTER_ADDR=$(interface_url "$VAULT_CLUSTER_INTERFACE" "${VAULT_CLUSTER_ADDR:-https://host:8201}")
    export VAULT_CLUSTER_ADDR
  fi
}

# Saves VAULT_LOCAL_CONFIG for the command that the argument names. If /vault/config is not writable
# and has no local.json, sets `extra_config` to a temporary file.
save_local_config() {
  if printf '%s\n' "$VAULT_LOCAL_CONFIG" 2>/dev/null >/vault/config/local.json; then
    return
  fi

  # The server loads this file in any case, so a stale listener would stay open beside the new one.
  if [ -e /vault/config/local.json ]; then
    # Both substitutions drop trailing newlines.
    [ "$(cat /vault/config/local.json)" = "$(printf %s "$VAULT_LOCAL_CONFIG")" ] ||
      fail "/vault/config/local.json differs from VAULT_LOCAL_CONFIG and is not writable;" \
        "remove the file, make it writable or unset the variable"
    return
  fi

  # Another command would not read the temporary file, and would run without these settings.
  [ "$1" = server ] || fail "failed to write VAULT_LOCAL_CONFIG to /vault/config/local.json; make the directory writable"

  extra_config=$(mktemp) || fail "failed to save VAULT_LOCAL_CONFIG; make /vault/config or /tmp writable"
  printf '%s\n' "$VAULT_LOCAL_CONFIG" >"$extra_config"
  if is_root; then chown vault "$extra_config"; fi
}

# Succeeds if the argument is a data directory to which its group or everyone can write.
is_shared_data() {
  case $1 in /vault/data | /vault/file) ;; *) return 1 ;; esac
  [ $((0$(stat -c %a "$1") & 022)) != 0 ]
}

# Gives a shared directory to `vault`, with the entries of root and of its owner. Those of other users
# keep their owners, so that the server sees if one of them has created an entry of its own.
own_shared_data() {
  owner=$(stat -c %u "$1")

  for entry in "$1"/*; do
    case $(stat -c %u "$entry" 2>/dev/null) in
      0 | "$owner") chown -hR vault:vault "$entry" || return ;;
    esac
  done

  chown vault "$1"
}

own_directory() {
  if is_shared_data "$1"; then own_shared_data "$1"; else chown -hR vault:vault "$1"; fi
}

own_directories() {
  for directory in /vault/config /vault/data /vault/file /vault/logs; do
    [ -d "$directory" ] || continue
    [ "$(stat -c %U "$directory")" != vault ] || continue

    own_directory "$directory" 2>/dev/null ||
      log "warning: failed to change the owner of $directory, which is expected for a read-only mount"
  done
}

# A core dump would contain secrets.
# shellcheck disable=SC3045
ulimit -c 0

# Unlike Vault's, a dev server needs a temporary directory, even if the root file system is read-only.
touch /tmp 2>/dev/null || export TMPDIR="${TMPDIR:-/dev/shm}"

[ $# -gt 0 ] || set -- vault
advertise_addresses

extra_config=
[ -z "${VAULT_LOCAL_CONFIG:-}" ] || save_local_config "$1"

case $1 in
  server)
    shift
    [ -z "$extra_config" ] || set -- "-config=$extra_config" "$@"
    # A mount at /vault can hide the directory.
    [ ! -d /vault/config ] || set -- -config=/vault/config "$@"
    set -- vault server "$@"
    export VAULT_DEV_LISTEN_ADDRESS="${VAULT_DEV_LISTEN_ADDRESS:-0.0.0.0:8200}"
    ;;
  vault | tenure) ;;
  -*) set -- vault "$@" ;;
  *)
    vault help "$1" >/dev/null 2>&1 || exec "$@"
    set -- vault "$@"
    ;;
esac

if is_root; then
  [ -n "${SKIP_CHOWN:-}" ] || own_directories
  exec su-exec vault "$@"
fi
exec "$@"
