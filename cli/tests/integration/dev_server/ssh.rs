//! Tests the ssh engine and `tenure ssh` with OpenSSH's programs, and an sshd on loopback.

use std::net::TcpListener;

use crate::dev_server::DevServer;

/// Creates the engines `ssh` and `hosts`, the role `ops` and a user key, and starts an sshd that
/// has a host certificate and trusts the CAs in the file `trusted`. `-F config target` reaches it.
const SETUP: &str = r#"{
me=$(id -un)
tenure secrets enable ssh
tenure secrets enable -path=hosts ssh
tenure write -field=public_key ssh/config/ca key_type=ed25519 >trusted
tenure write hosts/config/ca key_type=ec
role() {
  tenure write ssh/roles/ops key_type=ca allow_user_certificates=true allowed_users="$me,other" \
    default_user="$me" "$@" >/dev/null
}
role
tenure write hosts/roles/host key_type=ca allow_host_certificates=true allowed_domains=127.0.0.1 \
  allow_bare_domains=true
mkdir .ssh
ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519
ssh-keygen -q -t ed25519 -N '' -f host
tenure write -field=signed_key hosts/sign/host cert_type=host valid_principals=127.0.0.1 \
  public_key=@host.pub >host-cert.pub
cat >sshd_config <<EOF
ListenAddress 127.0.0.1:PORT
HostKey $PWD/host
HostCertificate $PWD/host-cert.pub
TrustedUserCAKeys $PWD/trusted
AuthorizedKeysFile none
AuthenticationMethods publickey
PermitUserRC no
PidFile none
SetEnv HOME=$PWD
EOF
cat >config <<EOF
Host target
  HostName 127.0.0.1
  Port PORT
  User $me
  BatchMode yes
  IdentitiesOnly yes
  IdentityAgent none
EOF
# As root, sshd needs its privilege separation directory.
[ "$(id -u)" != 0 ] || mkdir -p /run/sshd
"$(PATH="$PATH:/usr/sbin" command -v sshd)" -D -e -f "$PWD/sshd_config" 2>sshd.log &
wait_for grep -q listening sshd.log
} >/dev/null
connect() { tenure ssh -role=ops -host-key-mount-point=hosts "$@"; }
status() { "$@" >/dev/null 2>>errors && echo 0 || echo $?; }
"#;

/// Runs a script after [`SETUP`], and returns the words that it printed.
fn run_with_sshd(script: &str) -> String {
    tenure_testing::require_system_tier("other programs");

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let server = DevServer::start();
    drop(listener);
    let output = server.run_with_jobs(&(SETUP.replace("PORT", &port) + script));
    Vec::from_iter(output.split_whitespace()).join(" ")
}

#[test]
#[ignore = "system: other programs"]
fn sshd_enforces_what_the_role_signs() {
    let output = run_with_sshd(
        r#"
mkdir 'temp dir'; export TMPDIR="$PWD/temp dir"
connect -mode=ca "$me@target" -F config echo -la --address
status connect -- -F config target exit 7
echo "files: $(ls "$TMPDIR")"
echo principals:
status connect -valid-principals other target -F config true
status connect nobody@target -F config true
echo hosts:
status connect -host-key-hostnames=example.com target -F config true
status tenure ssh -role=ops -host-key-mount-point=ssh target -F config true
echo terminal:
status connect target -F config -tt test -t 0
role allowed_extensions='*'
status connect target -F config -tt test -t 0
echo options:
role default_critical_options='force-command=echo forced'
connect target -F config echo chosen
role default_critical_options=source-address=192.0.2.0/24
status connect target -F config true
echo keys:
status connect -public-key-path=.ssh/id_ed25519 target -F config true
connect -no-exec -field=signed_key "$me@target" | cut -d' ' -f1
"#,
    );
    assert_eq!(
        output,
        "-la --address 7 files: principals: 255 2 hosts: 255 255 terminal: 255 0 \
         options: forced 255 keys: 1 ssh-ed25519-cert-v01@openssh.com"
    );
}

#[test]
#[ignore = "system: other programs"]
fn a_signal_stops_ssh_and_deletes_the_certificate() {
    let output = run_with_sshd(
        r#"
mkdir temp; export TMPDIR="$PWD/temp"
for name in INT TERM HUP; do
  tenure ssh -role=ops -host-key-mount-point=hosts target -F config -N \
    -o PermitLocalCommand=yes -o "LocalCommand=echo \$PPID >$name.pid" >/dev/null 2>>errors &
  wait_for test -s $name.pid
  kill -$name $!
  wait $! || true
  kill "$(cat $name.pid)" 2>/dev/null && echo running || echo stopped
done
ls temp
"#,
    );
    assert_eq!(output, "stopped stopped stopped");
}

#[test]
#[ignore = "system: other programs"]
fn sshd_accepts_every_type_of_imported_ca_and_issued_key() {
    let output = run_with_sshd(
        r#"
import() {
  rm -f ca ca.pub; ssh-keygen -q -N '' -f ca "$@"; cp ca.pub trusted
  tenure delete ssh/config/ca >/dev/null
  tenure write ssh/config/ca private_key=@ca public_key=@ca.pub >/dev/null
  tenure read ssh/public_key | grep -qF "$(cat ca.pub)"
}
issue() {
  tenure write -format=json ssh/issue/ops "$@" >issued
  (umask 077; rm -f key; jq -r .data.private_key issued >key)
  jq -r .data.signed_key issued >key-cert.pub
  ssh -F config -i key -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null target true
  ssh-keygen -Lf key-cert.pub | sed -n 's/.*(using \(.*\))/\1/p'
}
import -t ed25519; issue key_type=rsa key_bits=2048
import -t ecdsa -b 256; issue key_type=ed25519
import -t ecdsa -b 384 -m PEM; issue key_type=ec key_bits=521
import -t ecdsa -b 521; issue key_type=ec
import -t rsa -b 2048; issue key_type=ec key_bits=384
role algorithm_signer=rsa-sha2-512
import -t rsa -b 2048 -m PEM; issue key_type=rsa key_bits=2048
tenure delete ssh/config/ca >/dev/null
ssh-keygen -q -t ed25519 -a 1 -N passphrase -f locked
status tenure write ssh/config/ca private_key=@locked
grep -o 'has a passphrase' errors
"#,
    );
    assert_eq!(
        output,
        "ssh-ed25519 ecdsa-sha2-nistp256 ecdsa-sha2-nistp384 ecdsa-sha2-nistp521 rsa-sha2-256 \
         rsa-sha2-512 2 has a passphrase"
    );
}

#[test]
#[ignore = "system: other programs"]
fn apply_creates_a_ca_once_and_never_replaces_it() {
    let server = DevServer::start();
    server.run(
        r#"
ssh-keygen -q -t ed25519 -N '' -f ca
cat >main.hcl <<EOF
secrets "ssh" {}
secrets "hosts" { type = "ssh" }
secrets "unused" { type = "ssh" }
resource "ssh/config/ca" { key_type = "ed25519" }
resource "hosts/config/ca" {
  private_key = { file = "ca" }
  public_key  = "$(cat ca.pub)"
}
resource "ssh/roles/ops" {
  key_type                 = "ca"
  allow_user_certificates  = true
  allowed_users            = "ann"
  default_extensions       = { "permit-pty" = "" }
  allowed_user_key_lengths = { rsa = 4096, ed25519 = [0] }
}
EOF
tenure apply -allow-file=. main.hcl
tenure read ssh/public_key >first
tenure plan main.hcl
sed -i '/allowed_user_key_lengths/d; s/"ann"/"bob"/' main.hcl
tenure apply main.hcl
tenure plan main.hcl
tenure read ssh/public_key | cmp - first
tenure read -format=json ssh/roles/ops | jq -e '.data | .allowed_users == "bob" and .allowed_user_key_lengths == {}'
tenure export exported
tenure plan -prune exported
"#,
    );
    let change_key = r#"sed -i "s|public_key .*|public_key = \"$(cat first)\"|" main.hcl
        tenure apply -allow-file=. main.hcl"#;
    server.assert_fails(change_key, 1, "public_key: cannot be changed");
}
