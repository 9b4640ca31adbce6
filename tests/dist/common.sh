# shellcheck shell=bash
# Gives a script a temporary directory, `work`, and stops the script's background jobs when it exits.

work=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$work"' EXIT
trap 'echo "FAIL $0:$LINENO: $BASH_COMMAND" >&2' ERR

fail() {
  echo "FAIL $*" >&2
  [ ! -e "$work/log" ] || tail "$work/log" >&2
  exit 1
}

# Repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + 120))
  until "$@" &>/dev/null; do
    ((SECONDS < deadline)) || fail "timed out waiting for: $*"
    sleep 0.2
  done
}
