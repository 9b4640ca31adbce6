//! Tests the warning for an audit device that does not survive a restart.

use super::DevServer;

#[test]
fn every_way_to_enable_a_device_warns() {
    let server = DevServer::start();

    for (name, command) in [
        ("a", "tenure audit enable -path=a file file_path=$PWD/a"),
        (
            "b",
            r#"echo "{\"type\":\"file\",\"options\":{\"path\":\"$PWD/b\"}}" | tenure write sys/audit/b -"#,
        ),
        (
            "c",
            r#"eval "$(tenure audit enable -output-curl-string -path=c file file_path=$PWD/c) -si" | grep -A9 ' 204 '"#,
        ),
    ] {
        let output = server.run(&format!("{command} 2>&1"));

        assert!(output.contains("does not survive a restart"), "{output}");
        assert!(
            output.contains(&format!("audit \"file\" \"{name}\" {{")),
            "{output}"
        );
    }
}

#[test]
fn the_stanza_in_a_rejection_defines_the_same_device() {
    let script = r#"
        start() {
          : >banner
          TMPDIR=$PWD tenure server -dev -dev-listen-address=127.0.0.1:0 "$@" >banner 2>log &
          wait_for grep 'Root token' banner
          eval "$(grep export banner)"
        }
        unset TENURE_TOKEN

        enable() { tenure audit enable -path=a/b -description='é"\${x' file path="$PWD/a b" "$@"; }

        start
        enable hmac_accessor=0 2>&1 | grep -o 'audit "file".*}' >audit.hcl
        wait_for grep -F -f audit.hcl log
        enable mode=0640 2>&1 | grep -q 'mode: must be 0600'
        wait_for grep 'WARN.*refused to enable an audit device.*mode: must be 0600' log

        start -config=audit.hcl
        enable hmac_accessor=0 >&2
        enable 2>&1 | grep -q "path already in use"
        tenure audit list -format=json
        test -s 'a b'
    "#;

    let listed = DevServer::start().run_with_jobs(script);

    let devices: serde_json::Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(devices["a/b/"]["description"], r#"é"\${x"#);
    assert_eq!(devices["a/b/"]["options"]["hmac_accessor"], "false");
}
