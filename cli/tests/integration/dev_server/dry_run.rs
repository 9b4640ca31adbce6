//! Checks `-output-curl-string` and `-output-policy` by using what they print.

use std::collections::BTreeSet;

use crate::dev_server::{DevServer, ROOT_TOKEN};

/// Together with [`GRANT`], creates the files that [`COMMANDS`] refer to.
pub(super) const SETUP: &str = "
    for name in a b c; do tenure token create -policy=default -field=token > $name.token; done
    tenure token lookup -field=accessor @b.token > accessor
    tenure policy read default > default.hcl";
pub(super) const GRANT: &str = "tenure lease grant -ttl=1h -field=lease_id db/prod > lease";

/// A sequence that uses every supported command. The last one seals the server.
pub(super) const COMMANDS: &str = r#"status
secrets enable -path=kv -description=d -max-lease-ttl=1h -seal-wrap kv
write kv/a "k=it's \"\$x\""
read kv/a
list kv
scan kv
kv put kv/b k=v
delete kv/b
kv enable-versioning kv
kv put -cas=1 kv/a k=2
kv patch kv/a k=3
patch kv/metadata/a max_versions=9
kv get -version=2 kv/a
read kv/data/a version=2
kv list kv
kv scan kv
kv delete kv/a
kv delete -versions=1,2 kv/a
kv undelete -versions=2 kv/a
kv destroy -versions=1 kv/a
kv metadata put -max-versions=5 -custom-metadata=a=b kv/a
kv metadata patch -remove-custom-metadata=a -delete-version-after=1h kv/a
kv metadata get kv/a
kv move -dry-run kv/a kv/c
kv move kv/a kv/c
kv metadata delete kv/c
secrets tune -default-lease-ttl=1m -listing-visibility=unauth kv
secrets move kv old
secrets list
secrets disable old
auth enable -token-type=batch userpass
auth tune -max-lease-ttl=1h userpass
auth tune -max-lease-ttl=9h token
auth move userpass staff
auth list
auth disable staff
policy write app default.hcl
policy read app
read sys/policy/app
policy list
policy delete app
namespace create -custom-metadata=a=b team
namespace patch -custom-metadata=c=d -remove-custom-metadata=a team
namespace lookup team
namespace list
namespace scan
namespace delete team
audit enable file file_path=$PWD/audit.log
audit list
audit hash file value
audit disable file
write sys/wrapping/wrap k=v
token create -ttl=1h -metadata=a=b -type=service -use-limit=3 -no-default-policy
token create -period=1h -no-default-policy
token create -orphan -no-default-policy
token lookup
token lookup @a.token
token lookup -accessor $(cat accessor)
token renew -increment=1h @a.token
token renew -accessor $(cat accessor)
token revoke @a.token
token revoke -accessor $(cat accessor)
token revoke -mode=orphan @c.token
token revoke -mode=path auth/token/create-orphan
lease lookup $(cat lease)
lease payload $(cat lease)
lease renew -increment=2h $(cat lease)
write sys/renew/$(cat lease) increment=1h
lease revoke $(cat lease)
write -f sys/revoke-force/db
lease revoke -prefix db
lease revoke -prefix -force db
lease revoke -prefix -own db
operator key-status
operator raft list-peers
operator step-down
operator seal"#;

#[test]
#[ignore = "system: other programs"]
fn printed_curl_commands_succeed() {
    let server = DevServer::start();
    server.run(&format!("{SETUP}\n{GRANT}"));
    for command in COMMANDS.lines() {
        let curl = server.run(&format!("tenure {command} -output-curl-string"));
        assert!(!curl.contains(ROOT_TOKEN), "{curl}");
        let response = server.run(&format!("{} -sS --fail-with-body", curl.trim_end()));
        assert!(!response.contains("ignored"), "{curl}{response}");
        if command == "read kv/a" {
            assert!(response.contains(r#"{"k":"it's \"$x\""}"#), "{response}");
        }
    }
}

/// Enabling a mount twice fails, so this also shows that the dry run changed nothing.
#[test]
#[ignore = "system: heavy load"]
fn printed_policies_allow_their_commands() {
    let server = DevServer::start();
    // The token owns the lease, because other tokens' leases require `sudo`.
    let token =
        server.token_with_policy(r#"path "sys/leases/grant/*" { capabilities = ["update"] }"#);
    server.run(&format!(
        "{SETUP}
TENURE_TOKEN={token} {GRANT}"
    ));
    for command in COMMANDS.lines() {
        server.run(&format!(
            "tenure {command} -output-policy > only.hcl
             tenure policy write only only.hcl
             TENURE_TOKEN={token} tenure {command}"
        ));
    }
}

#[test]
fn every_supported_command_is_covered() {
    fn collect(command: &clap::Command, prefix: &str, names: &mut BTreeSet<String>) {
        for subcommand in command.get_subcommands() {
            let name = format!("{prefix}{} ", subcommand.get_name());
            let mut flags = subcommand.get_arguments().filter(|arg| !arg.is_hide_set());
            if flags.any(|flag| flag.get_id() == "output-policy") {
                names.insert(name.clone());
            }
            collect(subcommand, &name, names);
        }
    }
    let mut names = BTreeSet::new();
    collect(&tenure_cli::definition(), "", &mut names);
    names.retain(|name| {
        !COMMANDS
            .lines()
            .any(|line| format!("{line} ").starts_with(name))
    });
    assert_eq!(names, BTreeSet::new());
}

#[test]
fn unsupported_commands_fail_and_change_nothing() {
    let server = DevServer::start();
    server.run("tenure kv put secret/a k=1");
    for command in [
        "lease grant db/prod",
        "kv rollback -version=1 secret/a",
        "kv patch -method=rw secret/a k=2",
        "token revoke -after=1s -self",
        "version",
    ] {
        for flag in ["-output-curl-string", "-output-policy"] {
            server.assert_fails(
                &format!("tenure {command} {flag}"),
                1,
                "are not supported for",
            );
        }
    }
    assert_eq!(server.run("tenure lease count -field=lease_count db"), "0");
    assert_eq!(
        server.run("tenure kv metadata get -field=current_version secret/a"),
        "1"
    );
}
