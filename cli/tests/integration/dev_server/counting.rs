//! `token count` and `lease count`.

use super::{APPROLE, DevServer};

#[test]
fn token_count_finds_the_tokens_that_lease_count_leaves_out() {
    let server = DevServer::start();
    server.run(APPROLE);
    server.run(
        "for _ in 1 2; do tenure write auth/approle/login role_id=app secret_id=@secret-id; done",
    );
    server.run("tenure token create -type=batch -policy=app");

    assert_eq!(server.run("tenure lease count -field=lease_count"), "0");
    server.assert_fails("tenure lease count", 0, "leaves out tokens");
    assert_eq!(
        server.run("tenure lease count -field=lease_count auth/approle/ 2>&1"),
        "2"
    );

    assert_eq!(
        server.run("tenure token count -exact -field=token_count 2>&1"),
        "3"
    );
    server.assert_fails("tenure token count", 0, "Batch tokens are not stored");

    server.assert_fails("tenure token count -wrap-ttl=1m", 1, "cannot be wrapped");
    server.assert_fails("tenure lease count -by=role auth/", 0, "group is blank");

    let json = server.run("tenure token count -by=path -top=1 -format=json 2>&1");
    let document: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(
        document["warnings"][0],
        "More groups exist: the output was truncated at -top=1."
    );

    for by in ["path", "role", "entity"] {
        let row = server.run(&format!("tenure token count -by={by} -top=1 | tail -1"));
        let cells = Vec::from_iter(row.split_whitespace().take(3));
        assert_eq!(cells, ["2", "auth/approle/login", "app"], "{by}");
    }

    let token =
        server.token_with_policy(r#"path "auth/token/accessors" { capabilities = ["list"] }"#);
    server.assert_fails(
        &format!("TENURE_TOKEN={token} tenure token count"),
        2,
        "permission denied",
    );
}
