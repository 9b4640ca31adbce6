//! Shares and root tokens encrypted to OpenPGP keys, through the CLI and over HTTP. The tests
//! decrypt them with the holders' private keys.

use base64::{Engine, engine::general_purpose::STANDARD};
use pgp::composed::{
    ArmorOptions, EncryptionCaps, KeyType, Message, SecretKeyParamsBuilder, SignedSecretKey,
    SubkeyParamsBuilder,
};
use pgp::crypto::ecc_curve::ECCCurve;
use pgp::ser::Serialize;
use pgp::types::KeyDetails;
use rand::{rand_core::UnwrapErr, rngs::SysRng};
use serde_json::{Value, json};
use tenure_client::Secret;
use tenure_tests::server_cluster::{Keys, ServerCluster, ServerOptions};

use crate::cli::basics::CliUser;
use crate::http_client::Http;
use crate::{TestResult, run};

/// A share holder with an OpenPGP key pair.
pub struct Holder {
    pair: SignedSecretKey,
    pub binary: Vec<u8>,
    pub armored: Vec<u8>,
}

impl Holder {
    pub fn new() -> TestResult<Self> {
        let mut subkey = SubkeyParamsBuilder::default();
        let subkey = subkey
            .key_type(KeyType::ECDH(ECCCurve::Curve25519Legacy))
            .can_encrypt(EncryptionCaps::All)
            .build();
        let mut params = SecretKeyParamsBuilder::default();
        let params = params
            .key_type(KeyType::Ed25519Legacy)
            .can_certify(true)
            .primary_user_id("holder <holder@example.com>".into())
            .subkeys(vec![subkey?])
            .build();
        let pair = params?.generate(&mut UnwrapErr(SysRng))?;
        let public = pair.to_public_key();
        let mut binary = Vec::new();
        public.to_writer(&mut binary)?;
        let armored = public.to_armored_bytes(ArmorOptions::default());
        Ok(Self { pair, binary, armored: armored? })
    }

    pub fn fingerprint(&self) -> String {
        format!("{:x}", self.pair.fingerprint())
    }

    pub fn base64(&self) -> String {
        STANDARD.encode(&self.binary)
    }

    /// Decrypts a base64-encoded message.
    fn decrypt(&self, message: &Value) -> TestResult<Vec<u8>> {
        let message = message.as_str().ok_or("no message")?;
        let message = STANDARD.decode(message)?;
        let message = Message::from_bytes(message.as_slice())?;
        let mut decrypted = message.decrypt(&"".into(), &self.pair)?;
        Ok(decrypted.as_data_vec()?)
    }

    /// Decrypts a share.
    pub fn decrypt_share(&self, message: &Value) -> TestResult<Vec<u8>> {
        Ok(hex::decode(self.decrypt(message)?)?)
    }

    fn decrypt_token(&self, message: &Value) -> TestResult<Secret> {
        let token = String::from_utf8(self.decrypt(message)?)?;
        Ok(Secret::new(token))
    }
}

fn decrypt_shares(holders: &[Holder], messages: &Value) -> TestResult<Vec<Vec<u8>>> {
    let messages = messages.as_array().ok_or("no messages")?;
    ensure!(messages.len() == holders.len(), "{messages:?}");
    let pairs = holders.iter().zip(messages);
    pairs.map(|(holder, message)| holder.decrypt_share(message)).collect()
}

/// Init, rekey and generate-root all encrypt their output to PGP keys, and the decrypted values
/// work. A rekey with `-backup` also stores the encrypted shares on the server until that backup is
/// deleted.
#[test]
#[ignore = "system: elections"]
fn shares_and_tokens_under_pgp_keys() {
    run(async |scenario| {
        let mut cluster =
            ServerCluster::spawn(scenario.dir(), &scenario.logs(), ServerOptions::new(1)?).await?;
        let holders = [Holder::new()?, Holder::new()?, Holder::new()?];
        let files: Vec<String> = (0..3)
            .map(|index| scenario.dir().join(format!("{index}.key")).display().to_string())
            .collect();
        std::fs::write(&files[0], &holders[0].binary)?;
        std::fs::write(&files[1], &holders[1].armored)?;
        std::fs::write(&files[2], holders[2].base64())?;
        let ca = scenario.dir().join("ca.pem");
        std::fs::write(&ca, cluster.ca.pem())?;
        let address = cluster.node(0)?.url();
        let user = |token: Option<&Secret>| CliUser {
            home: scenario.dir(),
            address: address.clone(),
            ca: Some(ca.display().to_string()),
            token: token.map(|token| token.expose().to_owned()),
        };
        let pgp_keys_flag = format!("-pgp-keys={}", files.join(","));
        let anonymous = user(None);
        for bad in ["-pgp-keys=keybase:somebody", "-pgp-keys=/nonexistent"] {
            let code = anonymous.exit_code(&["operator", "init", bad])?;
            ensure!(code == Some(1), "{bad}: {code:?}");
        }
        let exit_code = anonymous.exit_code(&["operator", "init", "-n", "4", &pgp_keys_flag])?;
        ensure!(exit_code == Some(2), "four shares, three keys: {exit_code:?}");
        let token_key_flag = format!("-root-token-pgp-key={}", files[1]);
        let init = [
            "operator",
            "init",
            "-n",
            "3",
            "-t",
            "2",
            &pgp_keys_flag,
            &token_key_flag,
            "-format=json",
        ];
        let initialized: Value = serde_json::from_str(&anonymous.run_ok(&init)?)?;
        let root = holders[1].decrypt_token(&initialized["root_token"])?;
        let keys = Keys {
            shares: decrypt_shares(&holders, &initialized["unseal_keys_b64"])?,
            threshold: 2,
            root: root.clone(),
        };
        cluster.node(0)?.unseal(&keys.shares[1..]).await?;
        cluster.keys = Some(keys.clone());
        cluster.wait_active().await?;
        cluster.node(0)?.ensure_accepts(&root).await?;
        scenario.log("unsealed with the decrypted shares");

        let admin = user(Some(&root));
        let new = rekey(&admin, &keys, &holders, &pgp_keys_flag)?;
        cluster.node_mut(0)?.kill();
        cluster.restart(0).await?;
        cluster.node(0)?.unseal(&new.shares[..2]).await?;
        cluster.keys = Some(new.clone());
        cluster.wait_active().await?;
        check_over_http(&cluster, &new, &holders).await
    });
}

/// Rekeys through the CLI, with a backup.
fn rekey(
    admin: &CliUser<'_>,
    keys: &Keys,
    holders: &[Holder],
    pgp_keys_flag: &str,
) -> TestResult<Keys> {
    let retrieve_code = admin.exit_code(&["operator", "rekey", "-backup-retrieve"])?;
    ensure!(retrieve_code == Some(2), "no backup yet: {retrieve_code:?}");
    let started = ["operator", "rekey", "-init", "-n", "3", "-t", "2", pgp_keys_flag, "-backup"];
    let started = admin.run_ok(&[&started[..], &["-format=json"]].concat())?;
    let started: Value = serde_json::from_str(&started)?;
    let fingerprints: Vec<String> = holders.iter().map(Holder::fingerprint).collect();
    ensure!(
        started["pgp_fingerprints"] == json!(fingerprints) && started["backup"] == true,
        "{started}"
    );
    let mut response = Value::Null;
    for share in keys.quorum() {
        let retrieve_code = admin.exit_code(&["operator", "rekey", "-backup-retrieve"])?;
        ensure!(
            retrieve_code == Some(2),
            "a backup exists before the rekey completed: {retrieve_code:?}"
        );
        let submitted = ["operator", "rekey", "-format=json", "-"];
        let submitted = admin.run_ok_with_input(&submitted, &hex::encode(share))?;
        response = serde_json::from_str(&submitted)?;
    }
    let new = decrypt_shares(holders, &response["keys_base64"])?;
    let backup = admin.run_ok(&["operator", "rekey", "-backup-retrieve", "-format=json"])?;
    let backup: Value = serde_json::from_str(&backup)?;
    ensure!(backup["nonce"] == started["nonce"], "{backup}");
    for (index, fingerprint) in fingerprints.iter().enumerate() {
        let backup = &backup["keys_base64"][fingerprint];
        ensure!(*backup == json!([response["keys_base64"][index]]), "{fingerprint}: {backup}");
    }
    admin.run_ok(&["operator", "rekey", "-backup-delete"])?;
    let retrieve_code = admin.exit_code(&["operator", "rekey", "-backup-retrieve"])?;
    ensure!(retrieve_code == Some(2), "deleted: {retrieve_code:?}");
    Ok(Keys { shares: new, ..keys.clone() })
}

/// Checks invalid requests, a verified rekey and root token generation over HTTP.
async fn check_over_http(cluster: &ServerCluster, keys: &Keys, holders: &[Holder]) -> TestResult {
    let mut http = Http::connect(cluster, 0, keys.root.expose()).await?;
    let valid_key = holders[0].base64();
    let rekey_body = |extra_fields: Value| {
        let mut body = json!({"secret_shares": 1, "secret_threshold": 1});
        if let (Value::Object(body), Value::Object(extra_fields)) = (&mut body, extra_fields) {
            body.extend(extra_fields);
        }
        body.to_string()
    };
    for bad in [
        json!({"pgp_keys": [valid_key, valid_key]}),
        json!({"pgp_keys": ["not base64!"]}),
        json!({"pgp_keys": [STANDARD.encode("garbage")]}),
        json!({"pgp_keys": [STANDARD.encode(vec![0x99; 40_000])]}),
        json!({"backup": true}),
    ] {
        let body = rekey_body(bad);
        http.request("PUT", "sys/rotate/root/init", &body).await?.must_be(400)?;
    }
    for path in ["sys/rekey/backup", "sys/rotate/root/backup", "sys/rotate/recovery/backup"] {
        http.request("GET", path, "").await?.must_be(400)?;
    }

    // Vault's CLI sends `Backup`, with or without PGP keys.
    let body = rekey_body(json!({"Backup": true}));
    let started = http.request("PUT", "sys/rekey/init", &body).await?.must_be(200)?;
    ensure!(started.text("/warnings/0")?.contains("stores no backup"), "{started:?}");
    let cancel = json!({"nonce": started.text("/nonce")?}).to_string();
    http.request("DELETE", "sys/rekey/init", &cancel).await?.must_be(204)?;

    let armored = String::from_utf8(holders[0].armored.clone())?;
    let body =
        rekey_body(json!({"pgp_keys": [armored], "Backup": true, "require_verification": true}));
    let started = http.request("PUT", "sys/rekey/init", &body).await?.must_be(200)?;
    let nonce = started.text("/nonce")?;
    let mut response = Value::Null;
    for share in keys.quorum() {
        let body = json!({"nonce": nonce, "key": hex::encode(share)}).to_string();
        let submitted = http.request("PUT", "sys/rekey/update", &body).await?;
        response = submitted.must_be(200)?.json();
    }
    ensure!(
        response["pgp_fingerprints"] == json!([holders[0].fingerprint()])
            && response["backup"] == true,
        "{response}"
    );
    // The new shares are not verified yet, so there is no backup.
    http.request("GET", "sys/rekey/backup", "").await?.must_be(400)?;
    let new = holders[0].decrypt_share(&response["keys_base64"][0])?;
    let body = json!({"nonce": response["verification_nonce"], "key": hex::encode(&new)});
    let verified = http.request("PUT", "sys/rekey/verify", &body.to_string()).await?;
    ensure!(verified.must_be(200)?.json()["complete"] == true, "verification did not complete");
    let fingerprint = holders[0].fingerprint();
    for path in ["sys/rotate/root/backup", "sys/rekey/backup"] {
        let backup = http.request("GET", path, "").await?.must_be(200)?.json();
        for fields in [&backup, &backup["data"]] {
            ensure!(
                fields["keys"][&fingerprint] == response["keys"]
                    && fields["keys_base64"][&fingerprint] == response["keys_base64"],
                "{backup}"
            );
        }
    }
    http.request("DELETE", "sys/rekey/backup", "").await?.must_be(204)?;
    http.request("DELETE", "sys/rekey/backup", "").await?.must_be(204)?;
    http.request("GET", "sys/rekey/backup", "").await?.must_be(400)?;

    let otp = "0".repeat(28);
    let attempt = "sys/generate-root/attempt";
    for bad in [json!({"pgp_key": "garbage"}), json!({"pgp_key": valid_key, "otp": otp})] {
        http.request("PUT", attempt, &bad.to_string()).await?.must_be(400)?;
    }
    let body = json!({"pgp_key": valid_key}).to_string();
    let started = http.request("PUT", attempt, &body).await?.must_be(200)?.json();
    ensure!(started["pgp_fingerprint"] == fingerprint && started["otp"] == "", "{started}");
    let body = json!({"nonce": started["nonce"], "key": hex::encode(&new)}).to_string();
    let created = http.request("PUT", "sys/generate-root/update", &body).await?;
    let token = holders[0].decrypt_token(&created.must_be(200)?.json()["encoded_token"])?;
    cluster.node(0)?.ensure_accepts(&token).await?;
    Ok(())
}
