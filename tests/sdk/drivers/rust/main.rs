//! The Rust SDK's driver. `tests/sdk/README.md` describes the protocol.

mod core_services;

use std::{
    error::Error as StdError,
    io::Write,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use tenure_client::{
    Applied, AuthMethod, Client, DatabaseCredential, Error, Handle, KvWatch, MaintainedLease,
    Secret, Session, Watch, proto,
};
use tokio::io::{AsyncBufReadExt, BufReader};

type Outcome<T> = Result<T, Box<dyn StdError + Send + Sync>>;

#[derive(Default)]
struct Driver {
    client: Option<Client>,
    session: Option<Session>,
    user: Option<Handle<DatabaseCredential>>,
    secret: Option<Handle<proto::KvSecret>>,
    watch: Option<KvWatch>,
    lease: Option<MaintainedLease>,
    leases: Vec<MaintainedLease>,
    lease_watch: Option<Watch>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let mut requests = BufReader::new(tokio::io::stdin()).lines();
    let mut driver = Driver::default();
    while let Some(line) = requests.next_line().await? {
        let response = match driver.execute(&serde_json::from_str(&line)?).await {
            Ok(result) => json!({"ok": result}),
            // Any other error is the driver's own, and ends it.
            Err(error) => {
                let error = error.downcast::<Error>()?;
                json!({"error": {
                    "message": error.to_string(),
                    "reason": error.reason(),
                    "transient": error.is_transient(),
                    "maybe_applied": error.applied() == Applied::Maybe,
                }})
            }
        };
        writeln!(std::io::stdout(), "{response}")?;
    }
    Ok(())
}

impl Driver {
    async fn execute(&mut self, request: &Value) -> Outcome<Value> {
        let [operation, mount, path, role] =
            ["op", "mount", "path", "role"].map(|name| text(request, name));
        if operation == "connect" {
            self.client = Some(connect(request)?);
            return Ok(json!({}));
        }
        let mut client = self.client.clone().ok_or("not connected")?;
        if let Some(timeout) = seconds(request, "timeout") {
            client = client.with_deadline(timeout);
        }
        let session = self.session.clone().ok_or("not logged in");
        match operation.as_str() {
            "login" => {
                let session = client.session(auth_method(request)).await?;
                (self.client, self.session) = (Some(session.client()), Some(session));
            }
            "session_error" => session?.last_error().map_or(Ok(()), Err)?,
            "secret_error" => {
                let error = self.secret.as_ref().ok_or("no handle")?.last_error();
                error.map_or(Ok(()), Err)?;
            }
            "issue" => drop(client.issue_database_credential("", &role).await?),
            "maintain" => {
                self.user = Some(session?.maintain_database_credential(&mount, &role).await?);
            }
            "track" => self.secret = Some(session?.track_secret("", &path).await?),
            "watch" => {
                self.watch = Some(client.kv_watch(proto::KvServiceWatchRequest {
                    mount: "secret".to_owned(),
                    path,
                    ..Default::default()
                }));
            }
            "user" => {
                let user = self.user.as_ref().ok_or("no handle")?.current()?;
                return Ok(json!({"username": user.username, "password": user.password.expose()}));
            }
            "secret" => {
                let secret = self.secret.as_ref().ok_or("no handle")?.current()?;
                return Ok(json!({"data": secret.data}));
            }
            "next" => {
                let message = self.watch.as_mut().ok_or("no watch")?.next().await?;
                return Ok(json!({"events": Value::from_iter(message.events.iter().map(event))}));
            }
            _ => return self.execute_lease_operation(&client, request).await,
        }
        Ok(json!({}))
    }

    async fn execute_lease_operation(
        &mut self,
        client: &Client,
        request: &Value,
    ) -> Outcome<Value> {
        match text(request, "op").as_str() {
            "lease_maintain" => {
                self.lease = Some(client.maintain_lease(&text(request, "id")).await?)
            }
            "lease_lost" => {
                let loss = self.lease.as_ref().ok_or("no lease")?.loss();
                return Ok(json!({"lost": loss.is_some()}));
            }
            "lease_watch" => self.lease_watch = Some(client.watch_leases(&text(request, "prefix"))),
            "lease_next" => {
                let message = self.lease_watch.as_mut().ok_or("no watch")?.next().await?;
                let events = message.events.iter().map(core_services::lease_event);
                return Ok(json!({"events": Value::from_iter(events)}));
            }
            "lease_work" => {
                let work = tokio::time::sleep(seconds(request, "seconds").ok_or("no seconds")?);
                let result = self.lease.as_ref().ok_or("no lease")?.run(work).await;
                return Ok(json!({"cancelled": result.is_err()}));
            }
            "lease_maintain_many" => {
                for lease in request["leases"].as_array().ok_or("no leases")? {
                    let job = client.with_token(Secret::new(text(lease, "token")))?;
                    self.leases
                        .push(job.maintain_lease(&text(lease, "id")).await?);
                }
            }
            "lease_lost_ids" => {
                let lost = self.leases.iter().filter(|lease| lease.loss().is_some());
                return Ok(json!({"ids": Value::from_iter(lost.map(MaintainedLease::id))}));
            }
            "lease_watch_many" => {
                for _ in 0..request["count"].as_u64().ok_or("no count")? {
                    let mut watch = client.watch_leases(&text(request, "prefix"));
                    tokio::spawn(async move { while watch.next().await.is_ok() {} });
                }
            }
            _ => return call(client, request).await,
        }
        Ok(json!({}))
    }
}

/// Executes an operation that needs only the client.
async fn call(client: &Client, request: &Value) -> Outcome<Value> {
    let [operation, mount, path] = ["op", "mount", "path"].map(|name| text(request, name));
    let data = request
        .get("data")
        .map(Value::to_string)
        .unwrap_or_default();
    match operation.as_str() {
        "kv_get" => Ok(json!({"data": client.get_secret(&mount, &path).await?.data})),
        "kv_put" => {
            let put = proto::PutSecretRequest {
                path,
                json: data,
                ..Default::default()
            };
            Ok(json!({"version": client.put_secret(put).await?.version}))
        }
        "read" => {
            let read = client.read(&path, &[]).await?;
            let response = proto::WriteResponse {
                data: read.data,
                warnings: read.warnings,
                lease_id: read.lease_id,
                lease_duration: read.lease_duration,
                auth: read.auth,
                raw: read.raw,
                ..Default::default()
            };
            generic(response, read.deleted)
        }
        "write" => {
            let write = proto::WriteRequest {
                path,
                data: data.into_bytes(),
                ..Default::default()
            };
            generic(client.write(write).await?, false)
        }
        "list" => {
            let (mut keys, mut key_info, mut page_token) = (Vec::new(), Map::new(), String::new());
            loop {
                let page = client.list(&path, 0, &page_token).await?;
                keys.extend(page.keys);
                for (key, info) in page.key_info {
                    key_info.insert(key, serde_json::from_str(&info)?);
                }
                page_token = page.next_page_token;
                if page_token.is_empty() {
                    return Ok(json!({"keys": keys, "key_info": key_info}));
                }
            }
        }
        _ => core_services::call(client, request).await,
    }
}

fn connect(request: &Value) -> Outcome<Client> {
    let addresses = request.get("addresses").and_then(Value::as_array);
    let mut builder = Client::builder()
        .addresses(addresses.into_iter().flatten().filter_map(Value::as_str))
        .namespace(text(request, "namespace"))
        .deadline(seconds(request, "timeout").ok_or("no timeout")?);

    let ca_file = text(request, "ca_file");
    if !ca_file.is_empty() {
        builder = builder.ca_pem(std::fs::read(ca_file)?);
    }

    let token = Secret::new(text(request, "token"));
    if !token.is_empty() {
        builder = builder.token(token);
    }
    Ok(builder.build()?)
}

fn auth_method(request: &Value) -> AuthMethod {
    let [mount, role_id, secret_id, file] =
        ["mount", "role_id", "secret_id", "secret_id_file"].map(|name| text(request, name));
    if let Some(delay) = seconds(request, "login_delay") {
        let login = proto::LoginAppRoleRequest {
            mount,
            role_id,
            secret_id,
        };
        let has_logged_in = AtomicBool::new(false);
        return AuthMethod::custom(move |client| {
            let (login, waits) = (login.clone(), has_logged_in.swap(true, Ordering::Relaxed));
            async move {
                if waits {
                    tokio::time::sleep(delay).await;
                }
                Ok(client.login_approle(login).await?)
            }
        });
    }
    let method = if file.is_empty() {
        AuthMethod::approle(role_id, Secret::new(secret_id))
    } else {
        AuthMethod::approle_with_secret_id_file(role_id, file)
    };
    method.mount(mount)
}

fn generic(response: proto::WriteResponse, deleted: bool) -> Outcome<Value> {
    let data = match response.data.as_slice() {
        [] => Value::Null,
        data => serde_json::from_slice(data)?,
    };
    let raw = response.raw.map(|raw| {
        let body = STANDARD.encode(&raw.body);
        json!({"content_type": raw.content_type, "status": raw.http_status, "body": body})
    });
    Ok(json!({
        "data": data,
        "warnings": response.warnings,
        "deleted": deleted,
        "accessor": response.accessor,
        "partial_status": response.partial_status,
        "lease": {"id": response.lease_id, "ttl": response.lease_duration.map(|ttl| ttl.seconds)},
        "token": response.auth.map(|auth| auth.client_token),
        "raw": raw,
    }))
}

fn event(event: &proto::KvEvent) -> Value {
    let operation = event.operation().as_str_name();
    json!({"operation": operation.trim_start_matches("KV_OPERATION_"), "version": event.version})
}

fn text(request: &Value, name: &str) -> String {
    let text = request.get(name).and_then(Value::as_str);
    text.unwrap_or_default().to_owned()
}

fn seconds(request: &Value, name: &str) -> Option<Duration> {
    request.get(name)?.as_f64().map(Duration::from_secs_f64)
}
