//! The client that tests/kubernetes runs in pods. It records what happens and leaves the checks to
//! the test.
//!
//! ```text
//! kubernetes_load write ADDRESS    write and read back secrets, and print a JSON line for each
//! kubernetes_load verify ADDRESS   read the keys on standard input, and print those that are lost
//! kubernetes_load resolve HOST     print the IP addresses of a name
//! kubernetes_load print FILE       print a file
//! kubernetes_load idle             keep a pod running
//! ```
//!
//! `TENURE_TOKEN` holds the token, and `TENURE_CACERT` the path of the CA certificates.
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::process::ExitCode;
use std::time::{Duration, Instant};
use std::{env, fs, io};

use serde_json::{Value, json};
use tenure_client::{Client, Code, Secret, proto};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The kv version 1 mount that holds the secrets.
const MOUNT: &str = "load";
/// The pause after each write, which is also the shortest possible gap between two of them.
const PAUSE: Duration = Duration::from_millis(100);

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&arguments).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("kubernetes_load: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &[&str]) -> Result<()> {
    match arguments {
        ["write", address] => {
            tokio::try_join!(write(address, true), write(address, false))?;
        }
        ["verify", address] => verify(address).await?,
        ["resolve", host] => {
            for address in tokio::net::lookup_host((*host, 0)).await? {
                println!("{}", address.ip());
            }
        }
        ["print", file] => print!("{}", fs::read_to_string(file)?),
        ["idle"] => std::future::pending().await,
        _ => {
            let usage = "usage: write ADDRESS | verify ADDRESS | resolve HOST | print FILE | idle";
            return Err(usage.into());
        }
    }
    Ok(())
}

/// Writes new keys forever, on a connection of its own and with the SDK's default settings. The SDK
/// retries a write whose outcome is unknown only if it has a request ID.
async fn write(address: &str, request_ids: bool) -> Result<()> {
    let writer = if request_ids { "with-id" } else { "plain" };
    let start = Instant::now();
    let record = |event: &str, key: &str, detail: &str| {
        let seconds = start.elapsed().as_secs_f64();
        let line = json!({
            "writer": writer, "seconds": seconds, "event": event, "key": key, "detail": detail,
        });
        println!("{line}");
    };
    let mut ca = read_ca()?;
    let mut client = connect(address, &ca)?;
    for number in 0_u64.. {
        let current_ca = read_ca()?;
        if current_ca != ca {
            ca = current_ca;
            client = connect(address, &ca)?;
            record("ca-changed", "", "");
        }
        let key = format!("{writer}-{number}");
        let request = proto::WriteRequest {
            path: format!("{MOUNT}/{key}"),
            data: serde_json::to_vec(&json!({ "value": key }))?,
            request_id: if request_ids {
                format!("kubernetes-load-{number:016}")
            } else {
                String::new()
            },
        };
        match client.write(request).await {
            Ok(_) => {
                record("acknowledged", &key, "");
                match is_stored(&client, &key).await {
                    Ok(true) => {}
                    Ok(false) => record("lost", &key, ""),
                    Err(error) => record("failed", &key, &format!("read: {error}")),
                }
            }
            Err(error) => record("failed", &key, &format!("write: {error}")),
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

async fn verify(address: &str) -> Result<()> {
    let keys = io::read_to_string(io::stdin())?;
    let client = connect(address, &read_ca()?)?;
    for key in keys.lines() {
        if !is_stored(&client, key).await? {
            println!("{key}");
        }
    }
    Ok(())
}

/// Returns whether `key` holds the value that [`write()`] gave it.
async fn is_stored(client: &Client, key: &str) -> Result<bool> {
    match client.read(&format!("{MOUNT}/{key}"), &[]).await {
        Ok(secret) => Ok(serde_json::from_slice::<Value>(&secret.data)? == json!({ "value": key })),
        Err(error) if error.code() == Code::NotFound => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn connect(address: &str, ca: &[u8]) -> Result<Client> {
    let token = Secret::new(variable("TENURE_TOKEN")?);
    let builder = Client::builder().address(address).ca_pem(ca).token(token);
    Ok(builder.build()?)
}

fn read_ca() -> Result<Vec<u8>> {
    Ok(fs::read(variable("TENURE_CACERT")?)?)
}

fn variable(name: &str) -> Result<String> {
    Ok(env::var(name).map_err(|error| format!("{name}: {error}"))?)
}
