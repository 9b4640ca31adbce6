//! Tests of the transit engine through its endpoints.

mod import;
mod input;
mod keys;
mod old_data;
mod openbao;
mod operations;

use crate::{secrets::transit::BACKEND, testing::*};

/// `hello` in base64.
const HELLO: &str = "aGVsbG8=";

/// Returns a cluster with transit mounted at `t`.
fn transit_cluster(seed: u64) -> TestCluster {
    let mut cluster = TestCluster::new(seed);
    cluster.mount("t", &BACKEND);
    cluster
}

fn text(value: &Value, field: &str) -> String {
    value[field].as_str().unwrap().to_owned()
}

fn encrypt(cluster: &mut TestCluster, key: &str) -> String {
    let encrypted = cluster.write(&format!("t/encrypt/{key}"), json!({"plaintext": HELLO}));
    text(&encrypted.unwrap(), "ciphertext")
}

fn decrypt(cluster: &mut TestCluster, key: &str, ciphertext: &str) -> String {
    let decrypted = cluster.write(
        &format!("t/decrypt/{key}"),
        json!({"ciphertext": ciphertext}),
    );
    match decrypted {
        Ok(decrypted) => text(&decrypted, "plaintext"),
        Err(error) => error.to_string(),
    }
}
