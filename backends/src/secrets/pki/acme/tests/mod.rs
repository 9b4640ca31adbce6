//! Tests of the protocol, with a client that signs its own requests.

mod accounts;
mod certificates;
mod orders;
mod requests;
mod restores;

use aws_lc_rs::{
    digest::{SHA256, digest},
    hmac,
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use der::Decode;
use tenure_core::token::Plan;
use x509_cert::ext::pkix::{SubjectAltName, name::GeneralName};

use crate::{RawBody, Target, Verb, secrets::pki::BACKEND, testing::*};

const ORIGIN: &str = "https://tenure.test/v1/";
const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn merged(mut base: Value, more: &Value) -> Value {
    let members = base.as_object_mut().unwrap();
    members.extend(more.as_object().unwrap().clone());
    members.retain(|_, value| !value.is_null());
    base
}

/// A P-256 key, with its account's URL once it has one.
struct Client {
    key: rcgen::KeyPair,
    account: Option<String>,
    /// The directory's URL, with its final slash.
    directory: String,
}

impl Client {
    fn new() -> Self {
        Self::for_directory("acme/")
    }

    fn for_directory(path: &str) -> Self {
        Self {
            key: rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            account: None,
            directory: format!("{ORIGIN}pki/{path}"),
        }
    }

    fn url(&self, path: &str) -> String {
        format!("{}{path}", self.directory)
    }

    fn id(&self) -> &str {
        self.account.as_ref().unwrap().rsplit('/').next().unwrap()
    }

    fn pair(&self) -> EcdsaKeyPair {
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &self.key.serialize_der())
            .unwrap()
    }

    fn jwk(&self) -> Value {
        let pair = self.pair();
        let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
        json!({"crv": "P-256", "kty": "EC", "x": encode(x), "y": encode(y)})
    }

    fn key_authorization(&self, token: &str) -> String {
        let thumbprint = digest(&SHA256, self.jwk().to_string().as_bytes());
        format!("{token}.{}", encode(thumbprint))
    }

    /// Signs a message. `changes` replaces or removes members of the header.
    fn sign(&self, url: &str, nonce: &str, payload: &Value, changes: &Value) -> Value {
        let mut header = json!({"alg": "ES256", "url": url, "nonce": nonce});
        match &self.account {
            Some(account) => header["kid"] = account.as_str().into(),
            None => header["jwk"] = self.jwk(),
        }
        message(&merged(header, changes), payload, |signed| {
            encode(self.pair().sign(&SystemRandom::new(), signed).unwrap())
        })
    }

    /// Returns the payload of a registration with a binding from `new-eab`.
    fn bound(&self, binding: &Value) -> Value {
        let header = json!({"alg": "HS256", "kid": binding["id"], "url": self.url("new-account")});
        let key = URL_SAFE_NO_PAD.decode(text(&binding["key"])).unwrap();
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
        let proof = message(&header, &self.jwk(), |signed| {
            encode(hmac::sign(&key, signed))
        });
        json!({"externalAccountBinding": proof})
    }

    /// Returns the payload that finalizes an order with this key.
    fn csr(&self, common_name: Option<&str>, names: &[&str]) -> Value {
        let names: Vec<_> = names.iter().map(ToString::to_string).collect();
        let mut params = rcgen::CertificateParams::new(names).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        if let Some(name) = common_name {
            params
                .distinguished_name
                .push(rcgen::DnType::CommonName, name);
        }
        json!({"csr": encode(params.serialize_request(&self.key).unwrap().der())})
    }
}

fn message(header: &Value, payload: &Value, sign: impl Fn(&[u8]) -> String) -> Value {
    let protected = encode(header.to_string());
    let payload = match payload {
        Value::Null => String::new(),
        object => encode(object.to_string()),
    };
    let signature = sign(format!("{protected}.{payload}").as_bytes());
    json!({"protected": protected, "payload": payload, "signature": signature})
}

struct Response {
    raw: RawBody,
    /// Null unless the body is JSON.
    json: Value,
}

impl Response {
    /// Returns the type of problem, or "" for a success.
    fn problem(&self) -> &str {
        if self.raw.http_status < 400 {
            return "";
        }
        assert_eq!(self.raw.content_type, "application/problem+json");
        text(&self.json["type"])
            .strip_prefix("urn:ietf:params:acme:error:")
            .unwrap()
    }

    #[track_caller]
    fn ok(self) -> Self {
        assert_eq!(self.problem(), "", "{}", self.json);
        self
    }

    fn summary(&self) -> Value {
        serde_json::from_str(&self.raw.summary).unwrap()
    }
}

/// A mount whose default directory has the role `web`, needs no binding, and passes all challenges.
struct Server(TestCluster);

impl Server {
    fn new() -> Self {
        Self::in_cluster(TestCluster::new(1))
    }

    fn in_cluster(mut cluster: TestCluster) -> Self {
        cluster.mount("pki", &BACKEND);
        cluster.challenges = Box::new(|_| Ok(()));

        let mut server = Self(cluster);
        let root =
            json!({"common_name": "CA", "issuer_name": "ca", "key_type": "ec", "ttl": "700h"});
        server.write("root/generate/internal", root);
        server.role("web", &json!({}));
        server.configure(json!({
            "enabled": true,
            "base_url": format!("{ORIGIN}pki/"),
            "default_directory_policy": "role:web",
            "eab_policy": "not-required",
        }));
        server
    }

    #[track_caller]
    fn write(&mut self, path: &str, data: Value) -> Value {
        self.0.write(&format!("pki/{path}"), data).unwrap()
    }

    #[track_caller]
    fn configure(&mut self, settings: Value) {
        self.write("config/acme", settings);
    }

    fn role(&mut self, name: &str, settings: &Value) {
        let role = json!({
            "allowed_domains": "shop.test", "allow_subdomains": true, "key_type": "any", "ttl": "24h",
        });
        self.write(&format!("roles/{name}"), merged(role, settings));
    }

    fn new_binding(&mut self) -> Value {
        self.write("acme/new-eab", json!({}))
    }

    /// Sends a request without a token. Checks that a rejected one changes nothing.
    #[track_caller]
    fn send(&mut self, verb: Verb, url: &str, body: &Value) -> Response {
        let path = percent_encoding::percent_decode_str(url.strip_prefix(ORIGIN).unwrap());
        let (path, data) = (path.decode_utf8().unwrap(), body.to_string());
        let before = self.0.store.records().clone();

        let reply = self.0.execute(|context, random, calls| {
            let target =
                Target::find_unauthenticated(context, &path, verb, data.as_bytes()).unwrap();
            let planned = target.run_unauthenticated(context, random, calls)?;
            Ok(Plan {
                txn: planned.txn,
                response: planned.reply,
            })
        });

        let raw = reply.unwrap().raw.unwrap();
        assert!(raw.http_status < 400 || *self.0.store.records() == before);
        assert!(verb == Verb::Read || !raw.replay_nonce.is_empty());
        Response {
            json: serde_json::from_slice(&raw.body).unwrap_or_default(),
            raw,
        }
    }

    fn get(&mut self, path: &str) -> Response {
        self.send(Verb::Read, &format!("{ORIGIN}pki/{path}"), &json!({}))
    }

    /// Takes the nonce from an error, which works even while the directory is closed.
    fn nonce(&mut self) -> String {
        let url = format!("{ORIGIN}pki/acme/new-order");
        self.send(Verb::Write, &url, &json!({})).raw.replay_nonce
    }

    #[track_caller]
    fn post(&mut self, client: &Client, url: &str, payload: &Value) -> Response {
        let body = client.sign(url, &self.nonce(), payload, &json!({}));
        self.send(Verb::Write, url, &body)
    }

    #[track_caller]
    fn fetch(&mut self, client: &Client, url: &str) -> Response {
        self.post(client, url, &Value::Null)
    }

    fn register(&mut self, client: &mut Client, payload: &Value) -> Response {
        let earlier = client.account.take();
        let response = self.post(client, &client.url("new-account"), payload);
        let created = Some(response.raw.location.clone()).filter(|url| !url.is_empty());
        client.account = created.or(earlier);
        response
    }

    fn account(&mut self) -> Client {
        let mut client = Client::new();
        self.register(&mut client, &json!({})).ok();
        client
    }

    fn order(&mut self, client: &Client, names: &[&str]) -> Response {
        let names = names
            .iter()
            .map(|name| json!({"type": "dns", "value": name}));
        let payload = json!({"identifiers": Vec::from_iter(names)});
        self.post(client, &client.url("new-order"), &payload)
    }

    /// Attempts the last challenge of an authorization, which is dns-01.
    fn prove(&mut self, client: &Client, authorization: &Value) -> Response {
        let challenges = self.fetch(client, text(authorization)).ok().json["challenges"].take();
        let challenge = challenges.as_array().unwrap().last().unwrap();
        self.post(client, text(&challenge["url"]), &json!({}))
    }

    #[track_caller]
    fn ready_order(&mut self, client: &Client, names: &[&str]) -> Response {
        let order = self.order(client, names).ok();
        for authorization in order.json["authorizations"].as_array().unwrap() {
            self.prove(client, authorization).ok();
        }
        order
    }

    fn finalize(&mut self, client: &Client, order: &Response, csr: &Value) -> Response {
        self.post(client, text(&order.json["finalize"]), csr)
    }

    #[track_caller]
    fn issue(&mut self, client: &Client, names: &[&str]) -> Issued {
        let (order, owner) = (self.ready_order(client, names), Client::new());
        let order = self.finalize(client, &order, &owner.csr(None, names)).ok();
        let chain = self.fetch(client, text(&order.json["certificate"])).ok();

        let mut chain = pem::parse_many(chain.raw.body).unwrap();
        assert_eq!(chain.len(), 2);
        Issued {
            der: chain.remove(0).into_contents(),
            owner,
        }
    }
}

/// A certificate, and the holder of its key.
struct Issued {
    der: Vec<u8>,
    owner: Client,
}

impl Issued {
    fn fields(&self) -> x509_cert::TbsCertificate {
        x509_cert::Certificate::from_der(&self.der)
            .unwrap()
            .tbs_certificate
    }

    fn extension<T: der::oid::AssociatedOid + for<'a> Decode<'a>>(&self) -> T {
        self.fields().get::<T>().unwrap().unwrap().1
    }

    fn names(&self) -> Vec<String> {
        let names = self.extension::<SubjectAltName>().0.into_iter();
        let names = names.map(|name| match name {
            GeneralName::DnsName(name) => name.to_string(),
            other => panic!("{other:?}"),
        });
        names.collect()
    }

    fn not_after(&self) -> u64 {
        self.fields()
            .validity
            .not_after
            .to_unix_duration()
            .as_secs()
    }
}
