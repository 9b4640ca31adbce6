//! Tests of the transit engine through its endpoints.

mod keys;
mod openbao;
mod texts;

use crate::{secrets::transit::BACKEND, testing::*};

/// `hello` in base64.
const HELLO: &str = "aGVsbG8=";

/// Returns a cluster with transit mounted at `t`.
fn world(seed: u64) -> TestCluster {
    let mut world = TestCluster::new(seed);
    world.mount("t", &BACKEND);
    world
}

fn text(value: &Value, field: &str) -> String {
    value[field].as_str().unwrap().to_owned()
}

fn encrypt(world: &mut TestCluster, key: &str) -> String {
    let sealed = world.write(&format!("t/encrypt/{key}"), json!({"plaintext": HELLO}));
    text(&sealed.unwrap(), "ciphertext")
}

fn decrypt(world: &mut TestCluster, key: &str, ciphertext: &str) -> String {
    let opened = world.write(
        &format!("t/decrypt/{key}"),
        json!({"ciphertext": ciphertext}),
    );
    match opened {
        Ok(opened) => text(&opened, "plaintext"),
        Err(refusal) => refusal.to_string(),
    }
}
