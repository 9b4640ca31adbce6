//! Accounts, bindings and their management.

use super::*;
use crate::{limits::ACME_ACCOUNTS_MAX, secrets::pki::acme::account::AccountCount};

const ACCOUNTS: &str = "acme/mgmt/account/keyid";

impl Server {
    pub(super) fn set_status(&mut self, client: &Client, status: &str) {
        self.write(
            &format!("{ACCOUNTS}/{}", client.id()),
            json!({"status": status}),
        );
    }

    pub(super) fn deactivate(&mut self, client: &Client) {
        let url = client.account.as_ref().unwrap();
        self.post(client, url, &json!({"status": "deactivated"}))
            .ok();
    }

    pub(super) fn tidy_accounts(&mut self) -> Value {
        self.write(
            "tidy",
            json!({"tidy_acme": true, "acme_account_safety_buffer": "1h"}),
        );
        self.0.run_periodic("pki");
        self.0.read("pki/tidy-status").unwrap()["acme_account_deleted_count"].take()
    }

    /// Returns the stored number of accounts, after adding `more` to it.
    pub(super) fn count_accounts(&mut self, more: u64) -> u64 {
        let counted = self.0.execute(|context, random, calls| {
            let path = tenure_core::types::Path::parse("pki").unwrap();
            let mount = tenure_core::mount::mount_for_path(context, &path)?.unwrap();
            let body = crate::values::Body::read(&[])?;
            let scope = crate::Scope::for_mount(context, &mount);
            let mut request = crate::Request::new(scope, &body, random, calls);

            let response = AccountCount::load(&request)? + more;
            AccountCount::save(&mut request, response)?;
            Ok(Plan {
                txn: request.txn,
                response,
            })
        });
        counted.unwrap()
    }
}

#[test]
fn key_finds_its_account_and_updates_its_contacts() {
    let (mut server, mut client) = (Server::new(), Client::new());
    let find = json!({"onlyReturnExisting": true});
    assert_eq!(
        server.register(&mut client, &find).problem(),
        "accountDoesNotExist"
    );

    for (contact, expected) in [
        (json!(["tel:1"]), "unsupportedContact"),
        (json!(["mailto:a@shop.test,b@shop.test"]), "invalidContact"),
        (json!(vec!["mailto:a@shop.test"; 17]), "malformed"),
    ] {
        let response = server.register(&mut client, &json!({"contact": contact}));
        assert_eq!(response.problem(), expected);
    }

    let created = server.register(
        &mut client,
        &json!({"contact": ["mailto:a@shop.test"], "x": 1}),
    );
    let found = server.register(&mut client, &json!({}));
    assert_eq!([created.raw.http_status, found.raw.http_status], [201, 200]);
    assert_eq!(
        (&found.raw.location, &found.json),
        (&created.raw.location, &created.json)
    );

    let update = json!({"status": "valid", "contact": ["mailto:b@shop.test"]});
    let other = server.account();
    assert_eq!(
        server
            .post(&other, &created.raw.location, &update)
            .problem(),
        "unauthorized"
    );
    server.post(&client, &created.raw.location, &update).ok();
    let shown = server
        .0
        .read(&format!("pki/{ACCOUNTS}/{}", client.id()))
        .unwrap();
    assert_eq!(shown["contacts"], update["contact"]);
}

#[test]
fn binding_admits_one_account_to_one_directory() {
    let mut server = Server::new();
    server.configure(json!({"eab_policy": "always-required"}));
    let binding = server.new_binding();
    assert_eq!(server.0.list("pki/eab").unwrap(), [text(&binding["id"])]);

    let mut elsewhere = Client::for_directory("roles/web/acme/");
    let payload = elsewhere.bound(&binding);
    assert_eq!(
        server.register(&mut elsewhere, &payload).problem(),
        "unauthorized"
    );

    let (mut client, mut other) = (Client::new(), Client::new());
    let wrong_key = client.bound(&merged(binding.clone(), &json!({"key": "AAAA"})));
    assert_eq!(
        server.register(&mut client, &wrong_key).problem(),
        "unauthorized"
    );
    let payload = client.bound(&binding);
    assert_eq!(server.register(&mut other, &payload).problem(), "malformed");

    let created = server.register(&mut client, &payload).ok();
    assert_eq!(
        created.summary(),
        json!({"account": client.id(), "binding": binding["id"]})
    );
    assert_eq!(server.register(&mut client, &payload).raw.http_status, 200);
    assert!(server.0.list("pki/eab").is_err());

    let deleted = server.new_binding();
    server
        .0
        .delete(&format!("pki/eab/{}", text(&deleted["id"])))
        .unwrap();
    for unusable in [binding, deleted] {
        let payload = other.bound(&unusable);
        assert_eq!(
            server.register(&mut other, &payload).problem(),
            "unauthorized"
        );
    }
    assert_eq!(server.count_accounts(0), 1);
}

#[test]
fn stricter_policy_stops_an_account_until_it_is_bound() {
    let mut server = Server::new();
    let mut client = server.account();

    server.configure(json!({"eab_policy": "new-account-required"}));
    server.order(&client, &["a.shop.test"]).ok();
    assert_eq!(
        server.register(&mut Client::new(), &json!({})).problem(),
        "externalAccountRequired"
    );

    server.configure(json!({"eab_policy": "always-required"}));
    assert_eq!(
        server.order(&client, &["a.shop.test"]).problem(),
        "externalAccountRequired"
    );
    assert_eq!(
        server.register(&mut client, &json!({})).problem(),
        "externalAccountRequired"
    );

    let payload = client.bound(&server.new_binding());
    server.register(&mut client, &payload).ok();
    server.order(&client, &["a.shop.test"]).ok();
}

#[test]
fn ended_account_cannot_finish_an_order_or_register_again() {
    let mut server = Server::new();
    let mut client = server.account();
    let order = server.ready_order(&client, &["a.shop.test"]);
    let csr = Client::new().csr(None, &["a.shop.test"]);

    server.set_status(&client, "revoked");
    assert_eq!(
        server.finalize(&client, &order, &csr).problem(),
        "unauthorized"
    );
    assert_eq!(
        server.register(&mut client, &json!({})).problem(),
        "unauthorized"
    );
    server.set_status(&client, "valid");
    server.fetch(&client, &order.raw.location).ok();

    server.deactivate(&client);
    server.set_status(&client, "revoked");
    let path = format!("pki/{ACCOUNTS}/{}", client.id());
    assert!(server.0.write(&path, json!({"status": "valid"})).is_err());
    assert_eq!(
        server.finalize(&client, &order, &csr).problem(),
        "unauthorized"
    );
    assert_eq!(
        server.register(&mut client, &json!({})).problem(),
        "unauthorized"
    );
}

#[test]
fn full_mount_accepts_accounts_again_after_a_tidy() {
    let mut server = Server::new();
    server.count_accounts(ACME_ACCOUNTS_MAX - 1);
    let mut last = server.account();
    assert_eq!(
        server.register(&mut Client::new(), &json!({})).problem(),
        "rateLimited"
    );
    server.register(&mut last, &json!({})).ok();

    server.0.advance_seconds(2 * HOUR);
    assert_eq!(server.tidy_accounts(), 1);
    server.account();
}

#[test]
fn tidy_keeps_accounts_with_a_binding_an_order_or_a_certificate() {
    let mut server = Server::new();
    server.role("web", &json!({"ttl": "72h"}));
    let [idle, ordering, serving] = [(); 3].map(|()| server.account());
    let mut bound = Client::new();
    let payload = bound.bound(&server.new_binding());
    server.register(&mut bound, &payload).ok();
    server.order(&ordering, &["a.shop.test"]).ok();
    server.issue(&serving, &["a.shop.test"]);

    assert_eq!(server.tidy_accounts(), 0);
    for (hours, deleted) in [(2, idle), (24, ordering), (48, serving)] {
        server.0.advance_seconds(hours * HOUR);
        assert_eq!(server.tidy_accounts(), 1);
        assert_eq!(
            server.order(&deleted, &["a.shop.test"]).problem(),
            "accountDoesNotExist"
        );
    }
    assert_eq!(
        server.0.list(&format!("pki/{ACCOUNTS}")).unwrap(),
        [bound.id()]
    );
}
