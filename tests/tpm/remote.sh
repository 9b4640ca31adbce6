# shellcheck shell=bash
# Replaces the commands with which the guide reaches a node and its TPM. Each node is a directory in $SITE.

# Runs a command with the node's own /etc, /run and software TPM.
ssh() {
  local machine=${SITE:?}/$1
  shift

  local line=" $*"
  line=${line// \/etc\// $machine/etc/}
  line=${line// \/run\// $machine/run/}
  (eval "$line")
}

sudo() {
  "$@"
}

# Fails outside `ssh`, so that it never falls back to a real TPM.
systemd-creds() {
  local tpm=swtpm:path=${machine:?}/tpm.socket

  # systemd relies on the kernel's resource manager to free its sessions and objects, and swtpm has none.
  tpm2_flushcontext --tcti="$tpm" --loaded-session
  tpm2_flushcontext --tcti="$tpm" --transient-object
  command systemd-creds --tpm2-device="$tpm" "$@"
}
