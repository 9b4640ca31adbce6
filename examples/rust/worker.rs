use std::{env, error::Error, time::Duration};

use tenure_client::{AuthMethod, Client, Secret, proto::GrantLeaseRequest, proto_duration};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder()
        .addresses(env::var("TENURE_ADDR")?.split(','))
        .build()?;
    let method = AuthMethod::approle(env::var("ROLE_ID")?, Secret::new(env::var("SECRET_ID")?));
    let session = client.session(method).await?;

    let request = GrantLeaseRequest {
        path: "workers/eu".into(),
        ttl: proto_duration(Duration::from_secs(15)),
        ..Default::default()
    };
    let granted = session.client().grant_lease(request).await?;
    let lease = session.client().maintain_lease(&granted.lease_id).await?;
    println!("holding {}", lease.id());

    loop {
        lease.run(run_job()).await?;
    }
}

async fn run_job() {
    tokio::time::sleep(Duration::from_secs(1)).await; // Do your work here.
}
