//! Restores into the cluster that saved the snapshot.

use super::*;

const NAME: &[&str] = &["a.shop.test"];

fn register_with(server: &mut Server, binding: &Value) -> Response {
    let mut client = Client::new();
    let payload = client.bound(binding);
    server.register(&mut client, &payload)
}

#[test]
fn restore_revives_no_used_binding_or_ended_account() {
    let mut server = Server::new();
    let [used, unused] = [(); 2].map(|()| server.new_binding());
    let [kept, deactivated, revoked, tidied] = [(); 4].map(|()| server.account());
    let snapshot = server.0.store.clone();

    server.0.advance_seconds(2 * HOUR);
    for client in [&kept, &deactivated, &revoked] {
        server.order(client, NAME).ok();
    }
    server.deactivate(&tidied);
    assert_eq!(server.tidy_accounts(), 1);

    register_with(&mut server, &used).ok();
    let [later, mut later_deactivated] = [(); 2].map(|()| server.account());
    server.deactivate(&deactivated);
    server.deactivate(&later_deactivated);
    server.set_status(&revoked, "revoked");
    server.0.restore(&snapshot);

    assert_eq!(server.count_accounts(0), 4);
    assert_eq!(
        server.0.list("pki/acme/mgmt/account/keyid").unwrap().len(),
        4
    );
    assert_eq!(
        server
            .register(&mut later_deactivated, &json!({}))
            .problem(),
        "unauthorized"
    );
    for (client, expected) in [
        (kept, ""),
        (deactivated, "unauthorized"),
        (revoked, "unauthorized"),
        (tidied, "accountDoesNotExist"),
        (later, "accountDoesNotExist"),
    ] {
        assert_eq!(server.order(&client, NAME).problem(), expected);
    }
    assert_eq!(register_with(&mut server, &used).problem(), "unauthorized");
    register_with(&mut server, &unused).ok();
}

#[test]
fn restore_does_not_reopen_a_finished_order() {
    let mut server = Server::new();
    let client = server.account();
    let [finished, waiting] = [(); 2].map(|()| server.ready_order(&client, NAME));
    let csr = Client::new().csr(None, NAME);
    let snapshot = server.0.store.clone();

    server.finalize(&client, &finished, &csr).ok();
    server.0.restore(&snapshot);
    assert_eq!(
        server.finalize(&client, &finished, &csr).raw.http_status,
        404
    );
    server.finalize(&client, &waiting, &csr).ok();
}

#[test]
fn deleted_mount_returns_without_accounts_and_bindings() {
    let mut server = Server::new();
    let (client, binding) = (server.account(), server.new_binding());
    let snapshot = server.0.store.clone();

    server.0.delete_mount("pki");
    server.0.restore(&snapshot);
    assert_eq!(server.order(&client, NAME).problem(), "accountDoesNotExist");
    assert_eq!(
        register_with(&mut server, &binding).problem(),
        "unauthorized"
    );
    assert_eq!(server.count_accounts(0), 0);
}
